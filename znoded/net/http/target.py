"""The target of an HTTP request, parsed once, so that access rules and handlers cannot read it differently."""

from __future__ import annotations

import re
from typing import NamedTuple
from urllib.parse import unquote_to_bytes

_ABSOLUTE_FORM = re.compile(rb"https?://([\w.~:\[\]%-]+)(/.*)?", re.IGNORECASE)
_MALFORMED = re.compile(rb"#|%(?![0-9a-f]{2})", re.IGNORECASE)
_CONTROL = re.compile(r"[\x00-\x1f\x7f]")


class InvalidTarget(ValueError):
    """Its text says what is wrong, and does not quote the target."""


class Target(NamedTuple):
    """`path` is decoded UTF-8 and begins with a slash. `host` is that of an absolute URL, else empty."""

    path: bytes
    host: bytes


def parse_target(target: bytes) -> Target:
    """Parse a target without its query. Raises InvalidTarget.

    Escapes are decoded once. Doubled slashes and dot segments stay as they are, so they match no route.
    """
    host = b""
    if absolute := _ABSOLUTE_FORM.fullmatch(target):
        host, target = absolute[1], absolute[2] or b"/"
    if not target.startswith(b"/"):
        raise InvalidTarget("the request target must be a path that begins with a slash, or an http or https URL")
    if _MALFORMED.search(target):
        raise InvalidTarget("the path has a '#' or a malformed percent-escape")
    path = unquote_to_bytes(target)
    try:
        text = path.decode()
    except UnicodeDecodeError:
        raise InvalidTarget("the path is not UTF-8") from None
    if _CONTROL.search(text):
        raise InvalidTarget("the path has a control character")
    return Target(path, host)
