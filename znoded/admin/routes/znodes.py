"""GET /znode and /znode/children: read a znode now or at a past revision, subject to the caller's ACL rights."""

from __future__ import annotations

import base64
from collections.abc import Sequence
from typing import cast

from znoded.admin.listener.route import Call
from znoded.admin.responses.znodes import AclEntry, ChildrenPage, PackedZnodes, StatFields, ZnodeAtRevision, ZnodeFields
from znoded.admin.routes.sessions import session_text
from znoded.api.reads import PATHS_BYTES, Reads, ZnodeReader
from znoded.common.login_schemes import scheme_of
from znoded.jute.primitives import Reader
from znoded.tree.acl import OPEN_ACL, Acls, Identities
from znoded.tree.create import CONTAINER
from znoded.tree.history.history import PastNode
from znoded.tree.tree import Tree
from znoded.tree.znode import parsed_stat

PAGE_CHILDREN = 1_000
MAX_PAGE_CHILDREN = 20_000


class Znodes:
    """The routes that read one znode."""

    def __init__(self, reads: Reads) -> None:
        self._reads = reads
        self._tree = reads.tree

    async def _read_znode(self, call: Call) -> tuple[PastNode, ZnodeReader]:
        """Read the znode that a request names, checking its ACL. Return it with the reader of its revision."""
        path, revision = call.znode_path(), call.number("revision")
        await (self._reads.barrier() if revision is None else self._reads.past_revision(revision))
        reader = ZnodeReader(self._reads, call.viewer.identities, revision)
        return await reader.znode(path), reader

    async def znode(self, call: Call) -> ZnodeAtRevision:
        """Return a znode's value, Stat and ACL."""
        found, reader = await self._read_znode(call)
        fields = znode_fields(self._tree, found, reader.identities, known_identities(call))
        return {"path": found.path.decode(), "revision": reader.revision, **fields}

    async def children(self, call: Call) -> ChildrenPage:
        """Return one page of the sorted names of a znode's children."""
        limit = call.number("limit", 1, MAX_PAGE_CHILDREN) or PAGE_CHILDREN
        (path, node, *_), reader = await self._read_znode(call)
        prefix, count = path.rstrip(b"/") + b"/", parsed_stat(node).num_children
        page: ChildrenPage = {
            "path": path.decode(),
            "revision": reader.revision,
            "count": count,
            "children": [],
            "more": False,
        }
        size_bytes = 0
        async with self._reads.large_page():
            async for batch in reader.children(path, prefix + call.text("after")):
                for child in batch:
                    if len(page["children"]) == limit or size_bytes >= PATHS_BYTES:
                        return {**page, "more": True}
                    page["children"].append(child.path[len(prefix) :].decode(errors="replace"))
                    size_bytes += len(child.path) - len(prefix)
        return page


def known_identities(call: Call) -> Identities:
    """Return the identities whose password hashes the caller may see in an ACL without the ADMIN permission.

    If the request sets `own_hash`, these are the caller's own, since it already knows their passwords. Otherwise none.
    """
    return call.viewer.identities if call.number("own_hash", 0, 1) else ()


def znode_fields(tree: Tree, found: PastNode, identities: Identities, known: Identities) -> ZnodeFields:
    """Return a znode's value, Stat, ACL, container flag and TTL as JSON. The caller must have checked read access."""
    return {
        **version_fields(found.node),
        "acl": acl_fields(tree, found, identities, known),
        "container": found.kind == CONTAINER,
        "ttl_ms": found.kind or None,
    }


def acl_fields(tree: Tree, found: PastNode, identities: Identities, known: Identities) -> list[AclEntry]:
    """Return a znode's ACL as JSON, with the password hashes masked that the caller may not see."""
    return _acl(found.acl, _may_see_hashes(tree, found, identities), known)


def packed_znodes(
    tree: Tree, page: Sequence[tuple[PastNode, bool]], identities: Identities, known: Identities
) -> PackedZnodes:
    """Return znodes as columns. Each comes with whether the caller may read it; if not, only its path is shown."""
    acls: dict[tuple[Acls | None, bool], int] = {}
    indexes = [
        acls.setdefault((each.acl, each.acl is None or _may_see_hashes(tree, each, identities)), len(acls))
        if is_readable
        else None
        for each, is_readable in page
    ]
    readable = [each for each, is_readable in page if is_readable]
    return {
        "paths": [each.path.decode(errors="replace") for each, _ in page],
        "acl_indexes": indexes,
        "acls": [_acl(acl, is_admin, known) for acl, is_admin in acls],
        "nodes_base64": base64.b64encode(b"".join([each.node for each in readable])).decode(),
        "kinds": {each.path.decode(errors="replace"): each.kind for each in readable if each.kind is not None},
    }


def _may_see_hashes(tree: Tree, found: PastNode, identities: Identities) -> bool:
    """Return whether both the znode's ACL at its revision and the present one let the caller see password hashes."""
    path, present = found.path, tree.acls.get(found.path)
    may_now = present is found.acl or tree.may_see_hashes(path, present, identities)
    return may_now and tree.may_see_hashes(path, found.acl, identities)


def version_fields(node: bytes) -> ZnodeFields:
    """Return the value and Stat of an encoded znode, current or past, as JSON."""
    data, stat = Reader(node).buffer(), parsed_stat(node)
    fields = cast(StatFields, stat._asdict())
    fields["ephemeral_owner"] = session_text(stat.ephemeral_owner) if stat.ephemeral_owner else None
    return {"value_base64": None if data is None else base64.b64encode(data).decode(), "stat": fields}


def _acl(acl: Acls | None, is_admin: bool, known: Identities) -> list[AclEntry]:
    """Return an ACL as JSON. As in getACL, digest hashes are masked without ADMIN, except for identities in `known`."""
    entries: list[AclEntry] = []
    for perms, scheme, acl_id in OPEN_ACL if acl is None else acl:
        name = (acl_id or b"").decode(errors="replace")
        if scheme_of(scheme).has_hash and not is_admin and (scheme, acl_id) not in known:
            name = name.partition(":")[0] + ":x"
        entries.append({"scheme": (scheme or b"").decode(errors="replace"), "id": name, "perms": int(perms)})
    return entries
