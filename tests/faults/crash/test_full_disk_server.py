"""The whole program on a full disk."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from tests.faults.crash.full_disk import fill_disk
from tests.support.codec import CREATE, create_body
from tests.support.server_process import ServerProcess
from tests.support.socket_client import RawClient
from tests.support.waiting import WAIT_TIMEOUT_S

pytestmark = pytest.mark.tier("ci")


TOML = "[log]\nsegment_bytes = 262144\n"


def create(client: RawClient, number: int) -> int:
    """Returns the error code."""
    return client.call(CREATE, create_body(b"/%d" % number, bytes(5000))).error


@pytest.mark.tier("test", page="operate/disk-failures.md")
def test_full_disk_refuses_writes_and_keeps_serving_reads(disk: Path) -> None:
    with ServerProcess(disk, TOML) as server:
        client = RawClient(server.port, 10_000)
        client.create(b"/node")
        fill_disk(disk / "ballast")
        made = 0
        while not (refusal := create(client, made)):
            made += 1
        assert refusal < 0
        assert client.data(b"/0") == bytes(5000)
        assert len(client.children(b"/")) == made + 2
        (disk / "ballast").unlink()
        deadline_s = time.monotonic() + WAIT_TIMEOUT_S
        while create(client, made):
            assert time.monotonic() < deadline_s, "the server does not recover"
        server.kill()
        server.start()
        client = RawClient(server.port, 10_000)
        assert len(client.children(b"/")) == made + 3


def test_a_restart_on_a_full_disk_serves_reads_to_the_sessions_there_are(disk: Path) -> None:
    with ServerProcess(disk, TOML) as server:
        client = RawClient(server.port, 10_000)
        fill_disk(disk / "ballast")
        made = 0
        while not create(client, made):
            made += 1
        client.close()
        server.kill()
        fill_disk(disk / "more")
        server.start()
        client = RawClient(server.port, 10_000, client.session)
        assert len(client.children(b"/")) == made + 1
        assert create(client, made)
        (disk / "ballast").unlink()
        deadline_s = time.monotonic() + WAIT_TIMEOUT_S
        while create(client, made):
            assert time.monotonic() < deadline_s, "the server does not recover"
