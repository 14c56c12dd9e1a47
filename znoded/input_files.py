"""Reads the files that operators write: each with a size limit, and text as editors and shells on any system save it.

Every refusal is an OSError whose `strerror` is the cause.
"""

from __future__ import annotations

import codecs
import errno
import re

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
