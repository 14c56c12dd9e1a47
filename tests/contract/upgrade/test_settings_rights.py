"""The rights that a quota needs begin with feature level 7. Below it, both releases apply the old rule."""

from __future__ import annotations

import pytest
from kazoo.exceptions import NoAuthError
from kazoo.security import make_digest_acl

from tests.contract.upgrade.conftest import hold
from tests.contract.upgrade.members import have_one_digest, restart
from tests.contract.upgrade.workload import connected, levels
from tests.support.proxy_process import ProxyProcess
from tests.support.waiting import wait_until
from znoded.common.feature_level import CURRENT, Level

pytestmark = pytest.mark.tier("releases")


LIMITS = "/zookeeper/quota/billing/zookeeper_limits"


@pytest.mark.parametrize("level", [int(Level.LINEAGE)])
def test_a_quota_needs_admin_once_the_hold_ends(old_cluster, old_python, level, tmp_path):
    proxy = ProxyProcess(tmp_path / "proxy", old_cluster.peer_addresses)
    proxy.python = old_python

    def roll_out(python, variables):
        for member in old_cluster:
            member.variables = variables
            restart(member, python)

    with proxy, connected(proxy.address) as owner, connected(proxy.address) as stranger:
        owner.add_auth("digest", "owner:example")
        owner.create("/billing", acl=[make_digest_acl("owner", "example", all=True)])
        stranger.create(LIMITS, makepath=True)
        for python in None, old_python:
            roll_out(python, hold(level))
            stranger.retry(stranger.set, LIMITS, b"count=1")
            assert levels(old_cluster) == {level}
            wait_until(lambda: have_one_digest([*old_cluster]))

        restart(proxy)
        roll_out(None, {})
        wait_until(lambda: levels(old_cluster) == {CURRENT})
        with pytest.raises(NoAuthError):
            stranger.retry(stranger.set, LIMITS, b"count=2")
        owner.retry(owner.delete, LIMITS)
        wait_until(lambda: have_one_digest([*old_cluster]))
