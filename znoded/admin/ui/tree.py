"""The data of the web page's Tree tab. Revisions are sent as strings, because JavaScript rounds large numbers."""

from __future__ import annotations

from bisect import bisect_left

from znoded.admin.listener.route import Answer, Call
from znoded.admin.ui.views import filter_paths, tree_view
from znoded.api.items import session_id_of, text_of, value_of
from znoded.api.reads import SLICE, Reads, ZnodeReader, first_paths
from znoded.common.acl_rule import NoAcl, Use
from znoded.jute.primitives import Reader
from znoded.net.http.errors import bad_request
from znoded.tree.acl import OPEN_ACL, Acls, Identities, redacted
from znoded.tree.inheritance import child_acl
from znoded.tree.tenants.state import ROOT
from znoded.tree.znode import parsed_stat, pzxid_of

#: The most children in one response.
WINDOW = 200


def path_of(call: Call) -> bytes:
    """Return the parameter `path` as the user typed it. Raises bad_request unless it starts with a slash."""
    path = call.text("path")
    if not path.startswith(b"/"):
        raise bad_request("path must begin with /", field="path")
    return path


class TreeViews:
    """The handlers of the web page's tree browser. They return one znode, or one page of its children."""

    def __init__(self, reads: Reads) -> None:
        self.reads = reads

    @tree_view
    async def znode(self, call: Call) -> Answer:
        """Return a znode's Stat, ACL and value. The value is omitted if the parameter `have` equals its mzxid."""
        tree, reader = self.reads.tree, ZnodeReader(self.reads, call.viewer.identities)
        path, node, stored_acl, _ = reader.current(path_of(call))
        acl = OPEN_ACL if stored_acl is None else stored_acl
        shown_acl = acl if tree.may_see_hashes(path, acl, reader.identities) else redacted(acl)
        stat = parsed_stat(node)
        return {
            "value": None if call.text("have") == b"%d" % stat.mzxid else value_of(node),
            "is_null": Reader(node).int() < 0,
            **_summary(node),
            **{name: str(getattr(stat, name)) for name in ("czxid", "mzxid", "pzxid")},
            **{name: getattr(stat, name) for name in ("ctime", "mtime", "version", "cversion", "aversion")},
            "acl": _entries(shown_acl),
            "child_acl": _child_acl(acl, reader.identities) if shown_acl == acl else None,
            "roles": self._roles(path, reader),
        }

    def _roles(self, path: bytes, reader: ZnodeReader) -> Answer | None:
        """Describe the tenant roles that protect `path`, or return None if there are none.

        The roles' holders are included only if the caller may read the tenant's policy.
        """
        tree = self.reads.tree
        tenant = None if tree.tenants is None else tree.tenants.of(path)
        if tenant is None or (roles := tenant.policy.roles_at(path)) is None:
            return None
        own = next((role for role, at in tenant.policy.roles_of(reader.identities) if at == roles.path), None)
        holders = _entries(redacted(roles.acl)) if reader.may_read(ROOT + b"/" + tenant.name) else None
        return {"path": text_of(roles.path), "own": own, "holders": holders}

    @tree_view
    async def children(self, call: Call) -> Answer:
        """List the sorted children whose names contain `filter`, from `offset` on. Unreadable ones have only a name.

        If the parameter `locate` names a child, the response's `place` is that child's index among all matches.
        """
        tree, reader = self.reads.tree, ZnodeReader(self.reads, call.viewer.identities)
        path, offset = path_of(call), call.number("offset") or 0
        node = reader.current(path).node
        children = tree.children.get(path, {})
        ordered = sorted(children) if len(children) <= SLICE else await self.reads.sorted_children(path, pzxid_of(node))
        start = len(path.rstrip(b"/")) + 1
        found = await filter_paths(self.reads, ordered, call.text("filter"), start)
        reader.current(path)  # the ACL may have changed meanwhile
        rows = [
            {"name": text_of(child[start:]), **(_summary(tree.nodes[child]) if reader.may_read(child) else {})}
            for child in first_paths(found[offset : offset + WINDOW], WINDOW)
            if child in tree.nodes
        ]
        index = bisect_left(found, path.rstrip(b"/") + b"/" + call.text("locate"))
        return {"total": len(found), "unfiltered": len(ordered), "offset": offset, "children": rows, "place": index}


def _child_acl(parent: Acls, identities: Identities) -> list[Answer] | None:
    """Return the ACL that a new child would inherit, or None if its creator could not use it."""
    try:
        return _entries(child_acl(parent, identities, Use.VALUE))
    except NoAcl:
        return None


def _entries(acl: Acls) -> list[Answer]:
    return [{"perms": perms, "scheme": text_of(scheme or b""), "id": text_of(id_ or b"")} for perms, scheme, id_ in acl]


def _summary(node: bytes) -> Answer:
    stat = parsed_stat(node)
    return {"bytes": stat.data_length, "children": stat.num_children, "session": session_id_of(stat.ephemeral_owner)}
