"""A member with its API and admin routes, a superuser, and helpers to make tenants."""

from __future__ import annotations

import json
from typing import Any

from kazoo.exceptions import QuotaExceededError

from tests.api.harness import ApiHarness
from tests.jute.factory import i4, request, string
from tests.server.harness import Client, create, set_data
from znoded.jute.ops import Op
from znoded.tenants.tenancy import TICK_S
from znoded.tree.acl import digest_id
from znoded.zab_raft.peers.wire import FrameKind

POLICIES = b"/zookeeper/tenants"


def identity(user: str) -> str:
    return "digest:" + digest_id(f"{user}:pw".encode()).decode()


class TenantHarness(ApiHarness):
    def __init__(self, **keys: Any) -> None:
        super().__init__(**{"auth.super_digest": identity("super").removeprefix("digest:"), **keys})
        self.root = self.user("super")
        self.write(create(1, POLICIES))

    def user(self, name: str | None) -> Client:
        client = self.client()
        if name:
            client.send(request(-4, Op.AUTH, i4(0), string(b"digest"), string(f"{name}:pw".encode())))
            client.frames()
        return client

    def write(self, *frames: bytes) -> None:
        """As the superuser; each must succeed."""
        self.root.send(*frames)
        self.settle()
        assert [error for _, error in self.root.replies()] == [0] * len(frames)

    def policy(self, name: bytes = b"t", **fields: Any) -> None:
        path = POLICIES + b"/" + name
        self.write((set_data if path in self.member.tree.nodes else create)(1, path, json.dumps(fields).encode()))


def server_with(**policy):
    server = TenantHarness()
    server.write(create(1, b"/t"), create(1, b"/t/n"), create(1, b"/other"))
    server.policy(**policy)
    return server


def run(time_s, *servers):
    for _ in range(round(time_s / TICK_S)):
        for server in servers:
            server.pass_time(TICK_S)


def cluster_of(count, **policy):
    """Members with the same policy that exchange reports, and nothing else."""
    servers = [server_with(**policy) for _ in range(count)]
    for number, server in enumerate(servers):
        server.replica.standalone = False
        others = [other.member for other in servers if other is not server]
        server.replica.send_to_members = lambda report, number=number, others=others: [
            member.backend.bus.deliver(number, FrameKind.USAGE, report) for member in others
        ]
    return servers


def is_watch_refused(client, path):
    try:
        client.exists(path, watch=lambda _event: None)
    except QuotaExceededError:
        return True
    client.delete(client.create(path))  # which uses the watch up
    return False
