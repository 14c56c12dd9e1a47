"""Checks the result of `znoded edit` for a trailing newline that the editor added, and for broken JSON."""

from __future__ import annotations

import json
import re
from codecs import BOM_UTF8

from znoded.cli.output import as_text

#: Control characters that indicate binary data: all except white space and ESC.
_CONTROL = re.compile(rb"[\x00-\x08\x0e-\x1a\x1c-\x1f\x7f]")


def without_added_newline(old: bytes, new: bytes) -> bytes:
    """Strip a trailing newline that the editor added. Edited binary data keeps it, since the byte may be intended."""
    if old.endswith(b"\n"):
        return new
    if new == old + b"\n":
        return old
    is_text = as_text(new) is not None or not _CONTROL.search(old + new)
    return re.sub(rb"\r?\n\Z", b"", new) if is_text else new


def broken_json(old: bytes, new: bytes) -> str | None:
    """Describe the JSON syntax error in `new` if `old` was a JSON object, array or string; otherwise return None.

    A bare number or word does not count as JSON: 1.2 may well become 1.2.1.
    """
    if not old.removeprefix(BOM_UTF8).lstrip().startswith((b"{", b"[", b'"')) or _json_error(old):
        return None
    if new.startswith(BOM_UTF8) and not old.startswith(BOM_UTF8):
        return "it begins with a byte order mark"
    return _json_error(new)


def _json_error(value: bytes) -> str | None:
    try:
        # Unlike JSON, Python accepts NaN and Infinity, and limits the digits of an integer.
        json.loads(re.sub("NaN|Infinity", lambda word: "?" * len(word[0]), value.decode("utf-8-sig")), parse_int=str)
    except UnicodeDecodeError as error:
        return f"byte {error.start + 1} is not UTF-8"
    except json.JSONDecodeError as error:
        return f"{error.msg}: line {error.lineno}, column {error.colno}"
    except RecursionError:
        return "it is nested too deeply to parse"
    return None
