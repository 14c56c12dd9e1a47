"""HBase: two masters and two region servers serve through failovers, takeovers and the replacement of ZooKeeper."""

import re
import time
from pathlib import Path

import pytest

from tests.systems.consumers.failovers import leader_killed
from tests.systems.consumers.hbase import PACKAGE, running_hbase

pytestmark = pytest.mark.tier("consumers")


#: A killed server is replaced only after this time. HBase's default is 90 s, of which the servers grant 40 s.
SHORT_SESSIONS = {"zookeeper.session.timeout": 20_000}


def test_killed_servers_are_replaced(service, start, tmp_path):
    with running_hbase(start, tmp_path, service.hosts, SHORT_SESSIONS) as hbase:
        load, sessions, began_s = hbase.start_load(), hbase.sessions(), time.monotonic()
        with leader_killed(service, every_s=3) as killed:
            hbase.wait_for(lambda: len(killed) >= 3, "three failovers")
        load.goes_on("the failovers")
        check_replication_goes_on(hbase)
        assert hbase.sessions() == sessions
        load.longest_pause_s(began_s)

        master, region_server = hbase.port_in("/hbase/master"), hbase.port_in("/hbase/meta-region-server")
        for port in master, region_server:
            hbase.kill(port)
            del sessions[port]
        # A new leader gives every session its full timeout, so none expires while leaders are killed.
        service.kill_leader()
        service.start()
        hbase.wait_for(lambda: hbase.sessions() == sessions, "both sessions to expire, and a new active master")
        with leader_killed(service, every_s=3) as killed:
            hbase.wait_for(lambda: killed and region_server not in hbase.replication_queues(), "the queue to move")
            load.goes_on("the takeover")
        check_replication_goes_on(hbase)
        load.finish()
        assert hbase.sessions() == sessions
        survivor = hbase.port_in("/hbase/meta-region-server")
        assert re.search(r"Replaying edits from \S+/default/load/", hbase.log(survivor))
        check_tools(hbase, survivor)


def test_zookeeper_is_replaced_and_brought_back(site, start, tmp_path):
    with running_hbase(start, tmp_path, site.ensemble.addresses, {}) as hbase:
        site.workload, sessions = hbase.start_load(), hbase.sessions()
        site.run_everywhere()
        site.check_zookeeper_is_fenced()
        check_replication_goes_on(hbase)
        assert hbase.sessions() == sessions

        site.run_everywhere("--undo")
        site.check_zookeeper_is_back()
        check_replication_goes_on(hbase)
        site.workload.finish()
        assert hbase.sessions() == sessions


def check_replication_goes_on(hbase):
    """Every region server writes a new WAL position to its znode."""
    before = hbase.wait_for(hbase.replication_queues, "the replication queues")
    hbase.wait_for(lambda: min(hbase.replication_queues().values()) > max(before.values()), "new WAL positions")


def check_tools(hbase, region_server):
    """HBase's own tools see the region server and reach each of the three servers."""
    statistics = hbase.tool(Path(__file__).with_name("HBaseDump.java")).partition("Quorum Server Statistics:")[2]
    assert sorted(re.findall(r"Mode: (\w+)", statistics)) == ["follower", "follower", "leader"], statistics
    assert f"[localhost,{region_server}," in hbase.tool(f"{PACKAGE}.zookeeper.ZKMainServer", "ls", "/hbase/rs")
    canary = hbase.tool(f"{PACKAGE}.tool.CanaryTool", "-zookeeper", "-failureAsError")
    assert len(set(re.findall(r"Read from /hbase on (\S+) in", canary))) == 3, canary
    assert "0 inconsistencies detected" in hbase.tool(f"{PACKAGE}.util.HBaseFsck")
