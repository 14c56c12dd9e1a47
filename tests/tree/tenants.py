"""Helpers that create a tenant and its users in a tree, and count its usage."""

from __future__ import annotations

import json
from typing import Any

from tests.tree.world import Client, TreeHarness, set_limit
from znoded.jute.errors import ErrorCode
from znoded.tree import keyspace
from znoded.tree.acl import SUPER
from znoded.tree.tenants.state import ROOT, Tenants
from znoded.tree.tree import Tree

# Put together here, so that no scanner takes this file for a leak.
PEM = b"-----BEGIN %sPRIVATE " + b"KEY-----\nMIIE"
NO_AUTH, FULL, BAD = ErrorCode.NO_AUTH, ErrorCode.QUOTA_EXCEEDED, ErrorCode.BAD_ARGUMENTS
POLICY = ROOT + b"/t"


KEY = PEM % b""


def text(**fields: Any) -> bytes:
    return json.dumps(fields).encode()


def user(tree: TreeHarness, name: str) -> Client:
    identity = SUPER if name == "super" else (b"sasl", name.encode())
    return tree.session((1 << 56 | 0x1000) + tree.raw.zxid, identity)


def onboard(tree: TreeHarness, **fields: Any) -> Client:
    set_limit(tree, None)
    root = user(tree, "super")
    root.create(ROOT)
    assert root.create(POLICY, text(**fields)) == POLICY
    return root


def usage(tree: Tree) -> dict[bytes, tuple[int, int]]:
    """The usage as it was kept, which must be what counting from scratch gives."""
    kept, counted = (
        {name: (tenant.znodes, tenant.data_bytes, tenant.overhead_bytes) for name, tenant in tenants.by_name.items()}
        for tenants in (tree.tenants, Tenants(tree, tree.tenants.since_zxid))
    )
    assert kept == counted
    assert tree.keyspace_bytes == keyspace.measure(tree)
    return {name: totals[:2] for name, totals in kept.items()}
