"""Three real members enforce one policy, share their counts, and keep the policy over a restart."""

from __future__ import annotations

import json

import pytest
from kazoo.exceptions import BadArgumentsError, NoAuthError, QuotaExceededError

from tests.cli.running import Znoded, connected
from tests.support.cluster_processes import CellProcesses
from tests.support.waiting import wait_until
from tests.tenants.harness import identity, is_watch_refused
from tests.tree.tenants import PEM

APP = {"auth_data": [("digest", "app:pw")]}


@pytest.mark.tier("test", page="operate/tenants.md")
def test_a_policy_holds_at_every_member(tmp_path):
    toml = f'[auth]\nsuper_digest = "{identity("super").removeprefix("digest:")}"\n'
    policy = json.dumps(
        {"max_watches": 1, "max_znodes": 2, "secrets": "refuse", "roles": {"writer": [identity("app")]}}
    )
    with CellProcesses(tmp_path, lambda _number: toml) as cell:
        arguments = "tenant", "set", "t", "--file", "-", "--auth", "digest:super:pw"
        wait_until(lambda: Znoded(cell.addresses)(*arguments, stdin=policy.encode()).status == 0)  # at feature level 2
        with connected(cell[0].address, **APP) as first, connected(cell[1].address, **APP) as second:
            first.exists("/t/watched", watch=lambda _event: None)
            wait_until(lambda: is_watch_refused(second, "/t/other"))
            with pytest.raises(BadArgumentsError):
                second.set("/t", PEM % b"")
            second.create("/t/last")
        cell[2].stop()
        cell[2].start()
        with connected(cell[2].address) as client:
            with pytest.raises(NoAuthError):
                client.get("/t")
            client.add_auth("digest", "app:pw")
            with pytest.raises(QuotaExceededError):
                client.create("/t/more")
    logs = "".join(member.log_path.read_text() for member in cell)
    assert "private key in a value for /t; the write was refused" in logs
    assert "MIIE" not in logs
