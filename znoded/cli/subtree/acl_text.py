"""ACL entries as text, in zkCli's form `SCHEME:ID:PERMISSIONS`."""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import lru_cache
from typing import Any, TypeVar

import click
from kazoo.security import ACL, Id

from znoded.cli.output import printable
from znoded.common.login_schemes import AUTH, SCHEMES, scheme_of

_Command = TypeVar("_Command", bound=Callable[..., Any])
_BITS = {"c": 4, "d": 8, "r": 1, "w": 2, "a": 16}
SHA1_BYTES = 20
#: Matches a comma that ends an ACL entry. Commas in an x509 subject do not match: they are followed by `KEY=`.
_SEPARATOR = re.compile(r"(:[cdrwa]*)\s*,\s*(?=[\w-]+:|\Z)")
_IN_ACLS = {scheme.text: scheme for scheme in SCHEMES.values() if scheme.is_valid or scheme is AUTH}
_NEXT_ENTRY = re.compile(rf",\s*[\w-]+:|[;\s]({'|'.join(_IN_ACLS)}):")


@lru_cache(256)
def entry_text(entry: Any) -> str:
    """Format a Kazoo ACL entry as `SCHEME:ID:PERMISSIONS`."""
    letters = "".join(letter for letter, bit in _BITS.items() if entry.perms & bit)
    return f"{entry.id.scheme}:{entry.id.id or ''}:{letters}"


def entry_texts(acl: Iterable[Any]) -> list[str]:
    return list(map(entry_text, acl))


def change_text(old: Iterable[Any], new: Iterable[Any]) -> str:
    """Format a change of an ACL as `old -> new`. An empty ACL is one that the server has not shown."""
    return " -> ".join(",".join(entry_texts(acl)) or "(not shown)" for acl in (old, new))


def parse_entry(text: str) -> Any:
    """Parse one ACL entry, or raise ValueError. The id may contain colons and commas, as for digest, ip and x509."""
    scheme, _, rest = text.partition(":")
    name, colon, letters = rest.rpartition(":")
    if not scheme or not colon or not set(letters) <= _BITS.keys() or not text.isprintable():
        raise ValueError(f"'{printable(text)}' is not an ACL entry such as world:anyone:cdrwa")
    return ACL(sum(_BITS[letter] for letter in set(letters)), Id(scheme, name))


def parse_entries(texts: Iterable[str]) -> list[Any]:
    """Parse texts that each hold one ACL entry or, as in zkCli, a comma-separated list. Raises ValueError."""
    lists = (_SEPARATOR.sub("\\1\0", text.strip()).removesuffix("\0") for text in texts)
    return [parse_entry(part) for text in lists for part in text.split("\0")]


@lru_cache(256)
def lacks_hash(entry: Any) -> bool:
    """Return whether this is a digest entry with a masked or invalid password hash, which no password can match."""
    if not scheme_of(entry.id.scheme.encode()).has_hash:
        return False
    with suppress(ValueError):
        return len(base64.b64decode((entry.id.id or "").partition(":")[2], validate=True)) < SHA1_BYTES
    return True


def acl_option(description: str) -> Callable[[_Command], _Command]:
    """Return a decorator that adds the option `--acl`, whose texts are the argument `entries`."""
    return click.option("--acl", "entries", metavar="SCHEME:ID:PERMISSIONS", multiple=True, help=description)


def parse_arguments(texts: Iterable[str]) -> list[Any]:
    """Parse and validate ACL entries from the command line. Raises ClickException."""
    try:
        entries = parse_entries(texts)
    except ValueError as error:
        raise click.ClickException(str(error)) from error
    for entry in entries:
        scheme, name = entry.id
        if _NEXT_ENTRY.search(f"{name}:") or ("," in name and scheme in _IN_ACLS and not _IN_ACLS[scheme].is_user):
            raise click.ClickException(
                f"'{entry_text(entry)}' looks like several ACL entries: each is SCHEME:ID:PERMISSIONS with letters "
                "from cdrwa, and commas separate them"
            )
    if any(map(lacks_hash, entries)):
        raise click.ClickException(
            "a digest entry needs the password's hash; use auth::PERMISSIONS with --auth digest:USER:PASSWORD"
        )
    return entries
