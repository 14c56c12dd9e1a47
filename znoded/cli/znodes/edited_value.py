"""Checks the result of `znoded edit` for a trailing newline that the editor added, and for broken JSON."""

from __future__ import annotations

import json
import re
from contextlib import suppress

from znoded.cli.output import as_text

_BOM = "\ufeff"
#: Control characters that indicate binary data: all except white space and ESC.
_CONTROL = re.compile(r"[\x00-\x08\x0e-\x1a\x1c-\x1f\x7f]")
#: The minimum length to detect UTF-16 or UTF-32, except for a BOM plus ASCII. Shorter values are likely binary numbers.
_MIN_WIDE_CHARACTERS = 3


def without_added_newline(old: bytes, new: bytes) -> bytes:
    """Strip a trailing newline that the editor added. Edited binary data keeps it, since the byte may be intended."""
    old_encoding = _encoding(old)
    if old_encoding and new.endswith(b"\n") and _wide_encoding(new[:-1]) == old_encoding:
        new = new[:-1]  # half a character, from an editor that does not know the encoding
    if old.decode(old_encoding or "latin-1").endswith("\n"):
        return new
    if new == old + b"\n":
        return old
    encoding = _encoding(new)
    if encoding is None or (old_encoding is None and encoding != "utf-8"):
        return new
    return re.sub(r"\r?\n\Z", "", new.decode(encoding)).encode(encoding)


def broken_json(old: bytes, new: bytes) -> str | None:
    """Describe the JSON syntax error in `new` if `old` was a JSON object, array or string; otherwise return None.

    A bare number or word does not count as JSON: 1.2 may well become 1.2.1.
    """
    if (encoding := _encoding(old)) is None:
        return None
    before = old.decode(encoding)
    bom = _BOM if before.startswith(_BOM) else ""
    before = before.removeprefix(bom)
    if not before.lstrip().startswith(("{", "[", '"')) or _json_error(before):
        return None
    try:
        return _json_error(new.decode(encoding).removeprefix(bom))
    except UnicodeDecodeError as error:
        return f"byte {error.start + 1} is not {encoding.upper()}"


def _json_error(text: str) -> str | None:
    if text.startswith(_BOM):
        return "it begins with a byte order mark"
    try:
        # Unlike JSON, Python accepts NaN and Infinity, and limits the digits of an integer.
        json.loads(re.sub("NaN|Infinity", lambda word: "?" * len(word[0]), text), parse_int=str)
    except json.JSONDecodeError as error:
        return f"{error.msg}: line {error.lineno}, column {error.colno}"
    except RecursionError:
        return "it is nested too deeply to parse"
    return None


def _encoding(value: bytes) -> str | None:
    """Guess a value's text encoding; None means binary. GBK, Shift-JIS and the like are reported as Latin-1."""
    if as_text(value) is not None:
        return "utf-8"
    return _wide_encoding(value) or (None if _CONTROL.search(value.decode("latin-1")) else "latin-1")


def _wide_encoding(value: bytes) -> str | None:
    """Recognize UTF-16 and UTF-32 text by its byte order mark, or by being at least half ASCII."""
    for encoding in ("utf-32-le", "utf-32-be", "utf-16-le", "utf-16-be"):
        with suppress(UnicodeDecodeError):
            text = value.decode(encoding)
            is_mostly_ascii = len(text.encode("ascii", "ignore")) >= max(len(text) / 2, _MIN_WIDE_CHARACTERS)
            is_marked = text.startswith(_BOM) and (len(text) >= _MIN_WIDE_CHARACTERS or text[1:].isascii())
            if (is_marked or is_mostly_ascii) and not _CONTROL.search(text):
                return encoding
    return None
