"""Reads and writes the JSON files of `znoded dump`. A file is fully validated before anything is loaded."""

from __future__ import annotations

import base64
import json
import os
import tempfile
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from typing import IO, Any, BinaryIO, NamedTuple

from znoded.cli.output import value_fields
from znoded.cli.subtree.acl_text import entry_text, entry_texts, lacks_hash, parse_entries
from znoded.cli.subtree.limits import Expansion
from znoded.cli.subtree.paths import tree_order
from znoded.cli.subtree.tree_reader import Znode
from znoded.common.acls import Acl
from znoded.tree.create import CONTAINER, MAX_TTL_MS
from znoded.tree.paths import check_path
from znoded.tree.znode import created_count

FORMAT = "znoded-dump"
VERSION = 1
MAX_SEQUENCE = (1 << 31) - 1
MAX_FILE_BYTES = 4 << 30
CHUNK_BYTES = 1 << 20
#: The limit on parents that a dump omits: a base amount, plus an allowance for each listed znode.
MAX_IMPLIED_PARENTS = 10_000
PARENTS_PER_ENTRY = 8
#: Marks an unreadable znode in a dump. It is listed as an ephemeral, since older releases skip those but reject new
#: keys. Its counter is MAX_SEQUENCE. Either marker suffices, in case a script has rewritten all values or counters.
DENIED_VALUE = b"znoded-dump: permission denied; left out with its children"
_FILE_KEYS = {"format", "version", "root", "partial", "roles", "znodes"}
_ZNODE_KEYS = {"path", "value", "value_base64", "acl", "ephemeral", "next_sequence", "container", "ttl_ms"}


class BadDump(Exception):
    """The file is not a valid dump."""


class Entry(NamedTuple):
    """One znode of a dump. `path` is relative to the dump's root: "" or "/a/b". An empty `acl` means unspecified."""

    path: str
    value: bytes | None = b""
    acl: Sequence[Any] = ()
    is_ephemeral: bool = False
    next_sequence: int = 0
    #: As `Znode.kind`, but None means unspecified: not every server tells the kind, and no dump before 0.11 has it.
    kind: int | None = None


class DumpedRoles(NamedTuple):
    """Says that tenant roles protected a dump's znodes, whose ACLs do not show that."""

    #: The dump's root, with the chroot.
    root: str
    cluster_id: str
    #: The roles as an ACL, by the path for which a policy named them. None if the dumper could not read them.
    paths: Mapping[str, Acl | None]


class Dump(NamedTuple):
    """A parsed dump file. All paths are relative to the dump's root."""

    #: The listed znodes, parents first.
    entries: list[Entry]
    #: The ancestors of entries that have no entry of their own.
    implied: Collection[str]
    #: The subtrees that `dump --skip-denied` left out.
    denied: list[str]
    #: Whether the dump lists only selected znodes, so that a znode's absence means nothing.
    is_partial: bool
    #: The path that was dumped.
    root: str
    roles: DumpedRoles | None


def read_dump(file: BinaryIO, *, with_acls: bool = True, is_undo: bool = False) -> Dump:
    """Read and parse a dump file, as `parse_dump` does. A non-JSON or NUL-padded file is rejected early."""
    try:
        return parse_dump(b"".join(_chunks(file)), with_acls=with_acls, is_undo=is_undo)
    except MemoryError:
        pass  # leaving the handler frees the memory
    raise BadDump("it is too large for the memory of this process; dump and load smaller subtrees")


def _chunks(file: BinaryIO) -> Iterator[bytes]:
    size_bytes = 0
    while chunk := file.read(CHUNK_BYTES):
        if not size_bytes and chunk.lstrip(b"\xef\xbb\xbf\xff\xfe\0 \t\r\n")[:1] not in (b"{", b""):
            raise BadDump(f'not a dump: expected a JSON object with "format": "{FORMAT}"')
        if (start := chunk.find(bytes(8))) >= 0:
            raise BadDump(f"it has NUL bytes from byte {size_bytes + start} on: it is padded, or is not a dump")
        size_bytes += len(chunk)
        if size_bytes > MAX_FILE_BYTES:
            raise BadDump(f"it is larger than {MAX_FILE_BYTES} bytes; dump and load smaller subtrees")
        yield chunk


def parse_dump(content: bytes, *, with_acls: bool = True, is_undo: bool = False) -> Dump:
    """Parse a dump; an undo's may lack password hashes. Raises BadDump, or Refusal for too many parents."""
    try:
        document = json.loads(content, object_pairs_hook=_reject_duplicate_keys)
    except UnicodeDecodeError as error:
        cause = f"byte {error.start + 1} is not {error.encoding.upper()}"
        raise BadDump(f"{cause}: the file is cut short, or must be saved as UTF-8") from error
    except json.JSONDecodeError as error:
        text = error.doc.rstrip()
        is_cut = text and (error.pos >= len(text) or error.msg.startswith("Unterminated"))
        cause = "the file is cut short" if is_cut else error.msg
        raise BadDump(f"not valid JSON at line {error.lineno}, column {error.colno}: {cause}") from error
    except (ValueError, RecursionError) as error:
        raise BadDump(f"not valid JSON: {error}") from error
    if not isinstance(document, dict) or document.get("format") != FORMAT:
        raise BadDump(f'not a dump: expected a JSON object with "format": "{FORMAT}"')
    if document.get("version") != VERSION:
        raise BadDump(
            f'"version" is {json.dumps(document.get("version"))}; this release reads only the number {VERSION}'
        )
    _require_known(document, _FILE_KEYS)
    if not isinstance(document.get("znodes"), list):
        raise BadDump('"znodes" must be a list')
    if not isinstance(is_partial := document.get("partial", False), bool):
        raise BadDump('"partial" must be true or false')
    root = _path(document, "root").rstrip("/")
    entries: dict[str, Entry] = {}
    for number, fields in enumerate(document["znodes"], 1):
        try:
            entry = _entry(fields, root, with_acls)
            if not is_undo and any(map(lacks_hash, entry.acl)):
                raise BadDump("a digest entry has no password hash, so nobody could use it; --no-acl ignores ACLs")
            if entries.setdefault(entry.path, entry) is not entry:
                raise BadDump("this path is listed twice")
        except (BadDump, ValueError) as error:
            name = f" ({fields['path']})" if isinstance(fields, dict) and "path" in fields else ""
            raise BadDump(f"znode {number}{name}: {error}") from error
    for path in filter(None, entries):
        parent = entries.get(path.rpartition("/")[0])
        if parent is not None and parent.is_ephemeral:
            raise BadDump(f"{root}{path} is the child of an ephemeral znode")
    denied = [path for path, entry in entries.items() if _is_denied(entry)]
    for path in denied:
        del entries[path]
    ordered = [entries[path] for path in sorted(entries, key=tree_order)]
    return Dump(ordered, _implied_parents(entries), denied, is_partial, root or "/", _roles(document.get("roles")))


def _roles(fields: Any) -> DumpedRoles | None:
    if fields is None:
        return None
    try:
        if not isinstance(fields, dict) or fields.keys() != {*DumpedRoles._fields}:
            raise BadDump('expected an object with "root", "cluster_id" and "paths"')
        if not isinstance(fields["cluster_id"], str) or not isinstance(fields["paths"], dict):
            raise BadDump('"cluster_id" must be a string, and "paths" an object')
        paths = {path: None if acl is None else [] if acl == [] else _acl(acl) for path, acl in fields["paths"].items()}
        return DumpedRoles(_path(fields, "root"), fields["cluster_id"], paths)
    except (BadDump, ValueError) as error:
        raise BadDump(f'"roles": {error}') from error


def _is_denied(entry: Entry) -> bool:
    return entry.is_ephemeral and (entry.value == DENIED_VALUE or entry.next_sequence == MAX_SEQUENCE)


def _implied_parents(entries: Mapping[str, Entry]) -> set[str]:
    """Return the ancestors of persistent entries that have no entry themselves. Raises Refusal if too many or long."""
    max_parents = MAX_IMPLIED_PARENTS + PARENTS_PER_ENTRY * len(entries)
    expansion = Expansion("parents that the dump leaves out", max_parents, PARENTS_PER_ENTRY * sum(map(len, entries)))
    implied: set[str] = set()
    for path, entry in entries.items():
        parent = path
        while not entry.is_ephemeral and (parent := parent.rpartition("/")[0]) not in entries and parent not in implied:
            expansion.add(parent)
            implied.add(parent)
    return implied


def _reject_duplicate_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    fields: dict[str, Any] = {}
    for key, value in pairs:
        if key in fields:
            raise BadDump(f'the key "{key}" is given twice in one object')
        fields[key] = value
    return fields


def _require_known(fields: dict[str, Any], known: set[str]) -> None:
    if unknown := fields.keys() - known:
        raise BadDump(f'unknown key "{min(unknown)}"; the keys are {", ".join(sorted(known))}')


def _path(fields: dict[str, Any], key: str) -> str:
    path = fields.get(key)
    if not isinstance(path, str) or not check_path(path.encode(errors="surrogatepass")):
        raise BadDump(f'"{key}" must be the absolute path of a znode, without a trailing slash')
    return path


def _entry(fields: Any, root: str, with_acls: bool) -> Entry:
    if not isinstance(fields, dict):
        raise BadDump("expected an object")
    _require_known(fields, _ZNODE_KEYS)
    path = _path(fields, "path").rstrip("/")
    if not f"{path}/".startswith(f"{root}/"):
        raise BadDump(f'the path is not below "root", which is {root}')
    is_ephemeral, next_sequence = fields.get("ephemeral", False), fields.get("next_sequence", 0)
    if not isinstance(is_ephemeral, bool):
        raise BadDump('"ephemeral" must be true or false')
    if type(next_sequence) is not int or not 0 <= next_sequence <= MAX_SEQUENCE:
        raise BadDump(f'"next_sequence" must be a whole number from 0 to {MAX_SEQUENCE}')
    acl = _acl(fields["acl"]) if with_acls and "acl" in fields else ()
    return Entry(path[len(root) :], _value(fields), acl, is_ephemeral, next_sequence, _kind(fields, is_ephemeral))


def _kind(fields: dict[str, Any], is_ephemeral: bool) -> int | None:
    is_container, has_ttl, ttl_ms = fields.get("container", False), "ttl_ms" in fields, fields.get("ttl_ms")
    if not isinstance(is_container, bool):
        raise BadDump('"container" must be true or false')
    if has_ttl and (type(ttl_ms) is not int or not 0 < ttl_ms <= MAX_TTL_MS):
        raise BadDump(f'"ttl_ms" must be a whole number from 1 to {MAX_TTL_MS}')
    if is_ephemeral + is_container + has_ttl > 1:
        raise BadDump('give only one of "ephemeral", "container" and "ttl_ms"')
    return CONTAINER if is_container else ttl_ms


def _value(fields: dict[str, Any]) -> bytes | None:
    if "value_base64" not in fields:
        value = fields.get("value", "")
        if not isinstance(value, str | None):
            raise BadDump('"value" must be a string or null; put numbers and JSON in quotes')
        return None if value is None else value.encode()
    if "value" in fields:
        raise BadDump('give only one of "value" and "value_base64"')
    try:
        return base64.b64decode("".join(fields["value_base64"].split()), validate=True)
    except (ValueError, AttributeError) as error:
        raise BadDump('"value_base64" is not base64') from error


def _acl(texts: Any) -> list[Any]:
    if not isinstance(texts, list) or not texts or not all(isinstance(text, str) for text in texts):
        raise BadDump('"acl" must be a list such as ["world:anyone:cdrwa"]')
    return _parse_acl(*texts)


@lru_cache(256)
def _parse_acl(*texts: str) -> list[Any]:
    return parse_entries(texts)


def write_dump(
    file: IO[str],
    root: str,
    znodes: Iterable[tuple[Znode, bool]],
    *,
    is_partial: bool = False,
    roles: DumpedRoles | None = None,
) -> None:
    """Write a dump from (znode, whether to include its ACL) pairs. Writes nothing if `znodes` raises at once."""
    notes = '"partial": true, ' if is_partial else ""
    if roles:
        paths = {path: acl and entry_texts(acl) for path, acl in roles.paths.items()}
        notes += f'"roles": {json.dumps(roles._asdict() | {"paths": paths})}, '
    head = f'{{"format": "{FORMAT}", "version": {VERSION}, "root": {json.dumps(root)}, {notes}"znodes": ['
    for znode, with_acl in znodes:
        file.write(f"{head or ','}\n  {json.dumps(_fields(znode, with_acl))}")
        head = ""
    file.write(head + "\n]}\n")


def temporary_dump(purpose: str, root: str, znodes: Iterable[tuple[Znode, bool]]) -> str:
    """Dump (znode, whether to include its ACL) pairs to a private temporary file; return its name. Raises OSError."""
    descriptor, name = tempfile.mkstemp(prefix=f"znoded-{purpose}-", suffix=".json")
    try:
        with open(descriptor, "w") as file:
            write_dump(file, root, znodes, is_partial=True)
    except OSError as error:
        os.unlink(name)
        raise OSError(error.errno, error.strerror, name) from error
    return name


def _fields(znode: Znode, with_acl: bool) -> dict[str, object]:
    if (stat := znode.stat) is None:
        return {"path": znode.path, **value_fields(DENIED_VALUE), "ephemeral": True, "next_sequence": MAX_SEQUENCE}
    fields: dict[str, object] = {"path": znode.path, **value_fields(znode.value)}
    if with_acl:
        fields["acl"] = [entry_text(entry) for entry in znode.acl]
    if stat.ephemeral_owner:
        fields["ephemeral"] = True
    elif znode.kind is not None:  # older releases refuse these keys, and so cannot make the znode persistent
        fields |= {"container": True} if znode.kind == CONTAINER else {"ttl_ms": znode.kind}
    if created_count(stat):
        fields["next_sequence"] = created_count(stat)
    return fields
