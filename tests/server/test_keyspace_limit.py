"""limits.keyspace_bytes from the configuration to the client's error code."""

from __future__ import annotations

from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import QuotaExceededError

from tests.support.server_process import ServerProcess
from znoded.common.feature_level import CURRENT


@pytest.mark.tier("test", page="develop/usage-policy.md")
def test_a_full_standalone_server_refuses_growth_and_takes_deletes_and_sessions(tmp_path: Path) -> None:
    with ServerProcess(tmp_path, "[limits]\nkeyspace_bytes = 100000\n") as server:
        client = KazooClient(server.address)
        client.start()
        client.create("/a", bytes(90_000))
        with pytest.raises(QuotaExceededError):
            client.create("/b", bytes(20_000))
        client.stop()
        client.start()
        figures = dict(line.split("\t") for line in client.command(b"mntr").splitlines())
        assert 90_000 < int(figures["zk_keyspace_bytes"]) < int(figures["zk_keyspace_limit_bytes"]) == 100_000
        assert (figures["zk_keyspace_refusals"], figures["zk_feature_level"]) == ("1", str(CURRENT.value))
        client.delete("/a")
        client.create("/b", bytes(20_000))
        client.stop()
        client.close()
