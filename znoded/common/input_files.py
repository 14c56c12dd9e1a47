"""Reads the files that operators write: each with a size limit, and text as editors and shells on any system save it.

The `strerror` of an OSError is the cause.
"""

from __future__ import annotations

import codecs
import errno
import re
import tomllib
import unicodedata

MAX_TEXT_BYTES = 1 << 20
#: For keys, certificates and stores.
MAX_STORE_BYTES = 16 << 20

#: By how a file begins: with a byte order mark, or with two ASCII characters.
_WIDE_ENCODINGS = {
    rb"\xff\xfe\0\0|\0\0\xfe\xff": "UTF-32",
    rb"\xff\xfe|\xfe\xff": "UTF-16",
    rb"([\t-~]\0){2}": "UTF-16-LE",
    rb"(\0[\t-~]){2}": "UTF-16-BE",
}


def read_bytes(path: str, max_bytes: int) -> bytes:
    """The whole content of a file. Raises OSError."""
    if "\0" in path:
        raise OSError(errno.EINVAL, "the path has a NUL character", path)
    with open(path, "rb") as file:
        content = file.read(max_bytes + 1)
    if len(content) > max_bytes:
        raise OSError(errno.EFBIG, f"it is larger than {max_bytes} bytes", path)
    return content


def read_text(path: str, *, fallback: str = "utf-8", max_bytes: int = MAX_TEXT_BYTES) -> str:
    """The text of a file, as `decode` gives it. Raises OSError."""
    content = read_bytes(path, max_bytes)
    try:
        return decode(content, fallback)
    except ValueError as error:
        raise OSError(errno.EILSEQ, str(error), path) from error


def read_tables(path: str) -> dict[str, object]:
    """The tables of a TOML file. Raises ValueError with the cause."""
    text = ""
    try:
        text = read_text(path)
        return tomllib.loads(text)
    except OSError as error:
        fault = "is not TOML" if error.errno == errno.EILSEQ else "cannot be read"
        raise ValueError(f"the file {fault}: {error.strerror}") from error
    except (ValueError, RecursionError) as error:  # those of TOML are ValueErrors
        raise ValueError(f"the file is not TOML: {error}{_odd_character(text, error)}") from error


def _odd_character(text: str, error: Exception) -> str:
    """Names the character at a syntax error if it looks like another or like none, as in text from a web page."""
    at = re.search(r"at line (\d+), column (\d+)", str(error))
    character = text.split("\n")[int(at[1]) - 1][int(at[2]) - 1 :][:1] if at else ""
    if character.isascii() and character.isprintable():
        return ""
    return f"; the character there is U+{ord(character):04X} {unicodedata.name(character, '')}".rstrip()


def decode(content: bytes, fallback: str = "utf-8") -> str:
    """UTF-8, UTF-16 or UTF-32, else the `fallback` encoding. Raises ValueError with the cause.

    Byte order marks at the start of a line are dropped: files that were joined with `cat` have several.
    """
    wide = _wide_encoding(content)
    try:
        text = content.decode(wide or "utf-8")
    except UnicodeDecodeError as error:
        if wide:
            raise ValueError(f"it begins as {wide}, but is cut short or continues in another encoding") from None
        if fallback == "utf-8":
            line = content.count(b"\n", 0, error.start) + 1
            raise ValueError(f"line {line} is not UTF-8; save the file as UTF-8") from None
        text = content.removeprefix(codecs.BOM_UTF8).decode(fallback)
    if "\0" in text:
        raise ValueError("it has NUL bytes: it is padded, is not text, or is partly UTF-16")
    return re.sub("(?m)^\ufeff+", "", text)


def read_pem_or_der(path: str, max_bytes: int = MAX_STORE_BYTES) -> bytes:
    """The content of a file with keys, certificates or revocation lists. Raises OSError."""
    content = read_bytes(path, max_bytes)
    if wide := _wide_encoding(content):
        raise OSError(errno.EILSEQ, f"it is {wide} text; save it as ASCII or UTF-8", path)
    if content.count(b"-----BEGIN ") > content.count(b"-----END "):
        raise OSError(errno.EINVAL, "it is cut short: a PEM block has no END line", path)
    return content


def secret_text(secret: bytes) -> bytes:
    """A secret without the traces of how its file was saved. One that is not text stays as it is."""
    is_split = len(secret) % 2 == 1 and _wide_encoding(secret)  # stripping took half of a final line end
    try:
        text = decode(secret.removesuffix(b"\0") if is_split else secret)
    except ValueError:
        return secret
    return b"\n".join(line.strip() for line in text.encode().strip().splitlines()) or secret


def _wide_encoding(content: bytes) -> str | None:
    return next((name for start, name in _WIDE_ENCODINGS.items() if re.match(start, content)), None)
