"""Converts keys, values and ACLs between the tree's format and the API's JSON."""

from __future__ import annotations

import base64
import binascii
from typing import Any, TypeAlias

from znoded.jute.ops import Perm
from znoded.jute.records import Acl
from znoded.jute.stat import STAT
from znoded.tree.acl import Acls
from znoded.tree.znode import STAT_BYTES, data_of, parsed_stat

#: A JSON object in a request or a response.
Fields: TypeAlias = dict[str, Any]

_PERMS = {perm.name.lower(): int(perm) for perm in Perm if perm.name}


def item_of(path: bytes, node: bytes, with_value: bool = True) -> Fields:
    """Convert a znode to the JSON object `Item` of the OpenAPI document."""
    # Faster than `parsed_stat`, and this runs for each key of a range.
    czxid, mzxid, ctime, mtime, version, _, _, owner, _, _, _ = STAT.unpack_from(node, -STAT_BYTES)
    return {
        "key": text_of(path),
        "value": value_of(node) if with_value else None,
        "version": version,
        "create_revision": czxid,
        "mod_revision": mzxid,
        "create_time_ms": ctime,
        "mod_time_ms": mtime,
        "session": session_id_of(owner) if owner else None,
    }


def contender_fields(path: bytes, node: bytes, with_value: bool) -> Fields:
    """Convert the znode of a lock's holder or waiter to the JSON object `Contender` of the OpenAPI document."""
    stat = parsed_stat(node)
    return {
        "token": stat.czxid,
        "key": text_of(path),
        "value": value_of(node) if with_value else None,
        "session": session_id_of(stat.ephemeral_owner),
        "since_ms": stat.ctime,
    }


def value_of(node: bytes) -> str:
    """Return a znode's data in base64. Null data becomes an empty string."""
    return binascii.b2a_base64(data_of(node), newline=False).decode()


def text_of(path: bytes) -> str:
    """Decode a path for use in JSON. Clients cannot create paths that are not UTF-8."""
    return path.decode(errors="replace")


def session_id_of(owner: int) -> str | None:
    """Format a session id in hex, as the API shows it. Return None for 0, which means no session."""
    return f"0x{owner & (1 << 64) - 1:x}" if owner else None


def bytes_of(fields: Fields) -> bytes:
    """Return the value in a validated request or op: its `text` as UTF-8, or else its `value` decoded from base64."""
    text: str | None = fields.get("text")
    return base64.b64decode(fields.get("value", "")) if text is None else text.encode()


def with_text(content: Any) -> Any:
    """Copy a response, adding beside each base64 `value` a field `text` with the decoded value.

    Clients must ask for this, because older clients reject unknown fields.
    """
    if isinstance(content, list):
        return [with_text(each) for each in content]
    if not isinstance(content, dict):
        return content
    fields: Fields = {}
    for name, value in content.items():
        fields[name] = with_text(value)
        if name == "value":
            fields["text"] = _as_text(value)
    return fields


def _as_text(value: str | None) -> str | None:
    try:
        return None if value is None else base64.b64decode(value).decode()
    except UnicodeDecodeError:
        return None


def acl_of(entries: list[Fields] | None) -> Acls | None:
    """Convert a request's JSON ACL entries to the tree's format. None stands for an inherited ACL."""
    if entries is None:
        return None
    return tuple(
        Acl(sum({_PERMS[name] for name in entry["perms"]}), entry["scheme"].encode(), entry["id"].encode())
        for entry in entries
    )
