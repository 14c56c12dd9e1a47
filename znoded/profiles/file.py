"""Reads a profile: a TOML file with the connection options of one cluster."""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

from znoded.common.input_files import read_tables
from znoded.common.units import parse_seconds

#: The least and the greatest `timeout`.
TIMEOUTS_S = 0.1, 3600

#: The keys that accept a list in place of a comma-separated string.
_LISTS = ("hosts", "api", "admin")
_FLAGS = ("tls", "tls_any_name")
_PATHS = (
    "data_dir", "tls_ca", "tls_cert", "tls_key", "tls_password_file", "tls_ca_password_file", "admin_ca", "admin_cert",
    "admin_key",
)  # fmt: skip
KEYS = (*_LISTS, "cluster_id", "auth", "add_auth", "kerberos_service", "timeout", *_FLAGS, *_PATHS)


def profile_path(name: str) -> Path:
    """Return the file of a profile. A name that contains a slash or ends in `.toml` is itself the path."""
    if name.endswith(".toml") or os.path.dirname(name):
        return Path(os.path.expanduser(name))
    return _directory() / f"{name}.toml"


def profile_names() -> list[str]:
    """Return the names of the profiles in the user's configuration directory."""
    return sorted(each.stem for each in _directory().glob("*.toml"))


def _directory() -> Path:
    base = os.environ.get("XDG_CONFIG_HOME") or (os.name == "nt" and os.environ.get("APPDATA"))
    return Path(base or os.path.expanduser("~/.config"), "znoded")


def read_profile(name: str, server_keys: Callable[[Any, Path], dict[str, object]]) -> dict[str, Any]:
    """Read a profile, and return its checked values by key, with absolute paths. Raises ValueError.

    If the file is a server's configuration, `server_keys` gets its tables and its directory, and returns the keys.
    """
    path = profile_path(name)
    try:
        if not os.path.lexists(path):
            others = ", ".join(profile_names())
            raise ValueError("there is no such file" + (others and f"; the profiles are {others}"))
        values: dict[str, Any] = {}
        if isinstance((keys := read_tables(str(path))).get("client"), dict):
            keys = server_keys(keys, path.resolve().parent)
        for written, value in keys.items():
            if (key := written.replace("-", "_")) not in KEYS:
                import difflib

                close = " or ".join(difflib.get_close_matches(written.lower(), KEYS, 1))
                advice = f"did you mean {close}?" if close else f"the keys are {', '.join(KEYS)}"
                raise ValueError(f"unknown key {written[:80]!r}; {advice}")
            if key in values:
                raise ValueError(f"{written} is given twice")
            values[key] = _value(key, value, path.resolve().parent)
    except ValueError as error:
        raise ValueError(f"profile {path}: {error}") from error
    return values


def parse_cluster_id(text: str) -> str:
    """Return a cluster id in lower case. Raises ValueError."""
    if not re.fullmatch("[0-9a-fA-F]{32}", text):
        raise ValueError("expected 32 hexadecimal digits, as znoded whoami shows them")
    return text.lower()


def _parse_timeout(text: str) -> float:
    if not TIMEOUTS_S[0] <= (timeout_s := parse_seconds(text)) <= TIMEOUTS_S[1]:
        raise ValueError("{:g} is not in the range from {:g} to {:g} seconds".format(timeout_s, *TIMEOUTS_S))
    return timeout_s


def _value(key: str, value: object, directory: Path) -> object:
    """Validate and convert a profile value. Raises ValueError without quoting text that may be a password."""
    if key in _FLAGS:
        if not isinstance(value, bool):
            raise ValueError(f"{key} must be true or false")
        return value
    if key == "timeout" and isinstance(value, int | float):
        value = str(value)
    is_multiple = key == "add_auth"
    may_be_list = is_multiple or key in _LISTS
    items: list[Any] = value if may_be_list and isinstance(value, list) else [value]
    if not (items or is_multiple) or not all(isinstance(each, str) and each.strip(", \t\n") for each in items):
        raise ValueError(f"{key} must be a text in quotes{', or a list of them' * may_be_list}, and not empty")
    if is_multiple:
        return tuple(items)
    text = ",".join(items)
    if "\0" in text:
        raise ValueError(f"{key} has a NUL character")
    if key in _LISTS:
        return ",".join(filter(None, map(str.strip, text.split(","))))
    if key in _PATHS:
        os.fsencode(text)  # raises if the locale cannot encode the path
        return str(directory / os.path.expanduser(text))
    try:
        return _parse_timeout(text) if key == "timeout" else parse_cluster_id(text) if key == "cluster_id" else text
    except ValueError as error:
        raise ValueError(f"{key}: {error}") from error
