"""Reads files that operators provide, with size limits. Text is UTF-8.

When a function raises OSError, `strerror` explains what is wrong with the file.
"""

from __future__ import annotations

import errno
import os
import re
import select
import stat
import sys
import unicodedata

MAX_TEXT_BYTES = 1 << 20
#: The size limit for keys, certificates and key stores.
MAX_STORE_BYTES = 16 << 20
#: While a named pipe has no data, its path is checked at this interval.
PIPE_CHECK_MS = 500

#: The start of UTF-16 or UTF-32 text: a byte order mark, or two ASCII characters.
_WIDE_TEXT = re.compile(rb"\xff\xfe|(\0\0)?\xfe\xff|([\t-~]\0){2}|(\0[\t-~]){2}")

#: Changes when a file is written or replaced; None if there is no file.
Stamp = tuple[int, ...] | None


def stamp_of(path: str) -> Stamp:
    """Return the stamp of a file, following symbolic links."""
    try:
        status = os.stat(path)
    except OSError:
        return None
    return status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns


def read_bytes(path: str, max_bytes: int) -> bytes:
    """Read a whole file. Raises OSError, also if it is larger than `max_bytes`."""
    if "\0" in path:
        raise OSError(errno.EINVAL, "the path has a NUL character", path)
    content = read_head(path, max_bytes + 1)
    if len(content) > max_bytes:
        raise OSError(errno.EFBIG, f"it is larger than {max_bytes} bytes", path)
    return content


def read_head(path: str, size_bytes: int) -> bytes:
    """Read up to `size_bytes` from the start of a file. Raises OSError."""
    with open(path, "rb", opener=_open_when_written) as file:
        return file.read(size_bytes)


def _open_when_written(path: str, flags: int) -> int:
    """Open a file. On Linux, the wait for the writer of a named pipe moves on to a file that replaces the pipe."""
    while sys.platform == "linux" and stat.S_ISFIFO(os.stat(path).st_mode):
        with open(os.open(path, flags | os.O_NONBLOCK), "rb") as pipe:
            poller = select.poll()
            poller.register(pipe, select.POLLIN)
            while not _is_replaced(path, pipe.fileno()):
                if poller.poll(PIPE_CHECK_MS):
                    os.set_blocking(pipe.fileno(), True)
                    return os.dup(pipe.fileno())
    return os.open(path, flags)


def _is_replaced(path: str, descriptor: int) -> bool:
    try:
        return not os.path.samestat(os.stat(path), os.fstat(descriptor))
    except FileNotFoundError:  # a writer may remove its pipe before it writes
        return False


def read_text(path: str, *, strict: bool = True, max_bytes: int = MAX_TEXT_BYTES) -> str:
    """Read a UTF-8 file. Raises OSError. Unless `strict`, bytes that are not UTF-8 become surrogates."""
    content = read_bytes(path, max_bytes)
    try:
        return _decode(content, "strict" if strict else "surrogateescape")
    except ValueError as error:
        raise OSError(errno.EILSEQ, f"{error}; save the file as UTF-8", path) from error


def _decode(content: bytes, errors: str = "strict") -> str:
    if b"\0" in content:
        raise ValueError("it has NUL bytes: it is UTF-16, is padded, or is not text")
    try:
        text = content.decode("utf-8-sig", errors)
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise ValueError(f"line {line} is not UTF-8") from None
    return re.sub("(?m)^\ufeff+", "", text)  # files that were joined with `cat` have several byte order marks


def read_tables(path: str) -> dict[str, object]:
    """Read and parse a TOML file. Raises ValueError if it is unreadable or invalid."""
    import tomllib  # it takes 3 ms, and most commands read no TOML

    text = ""
    try:
        text = read_text(path)
        return tomllib.loads(text)
    except OSError as error:
        fault = "is not TOML" if error.errno == errno.EILSEQ else "cannot be read"
        raise ValueError(f"the file {fault}: {error.strerror}") from error
    except (ValueError, RecursionError) as error:  # TOMLDecodeError is a ValueError
        raise ValueError(f"the file is not TOML: {error}{_odd_character(text, error)}") from error


def _odd_character(text: str, error: Exception) -> str:
    """Return a hint naming the character at a TOML error if it is not printable ASCII, as in pasted text, else ""."""
    at = re.search(r"at line (\d+), column (\d+)", str(error))
    character = text.split("\n")[int(at[1]) - 1][int(at[2]) - 1 :][:1] if at else ""
    if character.isascii() and character.isprintable():
        return ""
    return f"; the character there is U+{ord(character):04X} {unicodedata.name(character, '')}".rstrip()


def read_text_or_binary(path: str, max_bytes: int) -> bytes:
    """Read a file that may be binary. Raises OSError, also for UTF-16 text, which would pass for binary data."""
    content = read_bytes(path, max_bytes)
    if _WIDE_TEXT.match(content) or _WIDE_TEXT.match(content.strip()):
        raise OSError(errno.EILSEQ, "it is UTF-16 or UTF-32 text; save the file as UTF-8", path)
    return content


def read_pem_or_der(path: str, max_bytes: int = MAX_STORE_BYTES) -> bytes:
    """Read a file of keys, certificates or revocation lists. Raises OSError, also for UTF-16 or truncated PEM."""
    content = read_text_or_binary(path, max_bytes)
    if content.count(b"-----BEGIN ") > content.count(b"-----END "):
        raise OSError(errno.EINVAL, "it is cut short: a PEM block has no END line", path)
    return content


def secret_text(secret: bytes) -> bytes:
    """Normalize a secret from a file: drop byte order marks and strip each line. A binary secret is unchanged."""
    try:
        text = _decode(secret)
    except ValueError:
        return secret
    return b"\n".join(line.strip() for line in text.encode().strip().splitlines()) or secret
