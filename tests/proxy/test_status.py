"""What operators see of real proxies: words, admin pages, metrics and `znoded status`."""

from __future__ import annotations

import json
import os
import re
import signal
import socket
import struct
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from types import SimpleNamespace

import pytest
from kazoo.security import make_digest_acl

from tests.cli.running import Znoded, connected
from tests.support.cluster_processes import CellProcesses
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import ROOT, ServerProcess, free_port
from tests.support.waiting import wait_for_value
from tests.support.words import word
from tests.tenants.harness import identity
from znoded.status.commands import COMMANDS
from znoded.status.reports import NOT_SERVING

pytestmark = pytest.mark.tier("ci")


NAME = 'edge "1" <b>\\'
SUPER = f'[auth]\nsuper_digest = "{identity("super").removeprefix("digest:")}"\n'


def ask(server, path, method="GET", **headers):
    with closing(HTTPConnection("127.0.0.1", server.admin_port, timeout=30)) as connection:
        try:
            connection.request(method, path, headers=headers)
        except ConnectionRefusedError:
            return 0, ""
        answer = connection.getresponse()
        return answer.status, answer.read().decode()


def metrics(server):
    return {name: float(value) for name, value in re.findall(r"^(znoded_\w+) (\S+)$", ask(server, "/metrics")[1], re.M)}


def listed(server):
    return [(each["name"], each["via"], each["member"]) for each in json.loads(ask(server, "/proxies")[1])["proxies"]]


@pytest.fixture(scope="module")
def tier(tmp_path_factory):
    """Three members, `edge` below member 2, and `leaf` below `edge`."""
    folder, port = tmp_path_factory.mktemp("tier"), free_port()
    with ExitStack() as stack:
        cell = stack.enter_context(CellProcesses(folder, lambda _number: f'{SUPER}[words]\nallow = ["*"]\n'))
        name = json.dumps(NAME.replace("<", "\n<"))
        toml = f'[proxy]\nname = {name}\nlisten = "tcp:{port}:interface=127.0.0.1"\n'
        edge = stack.enter_context(ProxyProcess(folder / "edge", cell.peer_addresses[1:2], toml))
        leaf = stack.enter_context(ProxyProcess(folder / "leaf", [f"127.0.0.1:{port}"], '[proxy]\nname = "leaf"\n'))
        for member in cell:
            wait_for_value(lambda member=member: listed(member), lambda found: len(found) == 2)
        yield SimpleNamespace(cell=cell, edge=edge, leaf=leaf)


@pytest.mark.tier("test", page="operate/scaling.md")
def test_every_member_lists_all_proxies_and_a_proxy_those_below_it(tier):
    for member in tier.cell:
        assert listed(member) == [(NAME, "", 2), ("leaf", NAME, 2)]
    assert (listed(tier.edge), listed(tier.leaf)) == ([("leaf", "", None)], [])
    assert [metrics(each)["znoded_feed_proxies"] for each in (*tier.cell, tier.edge)] == [0, 1, 0, 1]
    assert metrics(tier.edge)["znoded_feed_snapshots_total"] == metrics(tier.leaf)["znoded_proxy_snapshots_total"] == 1


def test_the_words_call_it_an_observer_and_only_mntr_and_conf_add_lines(tier):
    follower = next(member for member in tier.cell if member.mode() == "follower")
    assert re.sub(":.*", "", word(tier.edge.port, "srvr")) == re.sub(":.*", "", word(follower.port, "srvr"))
    assert tier.edge.mode() == "observer"
    values = dict(line.split("\t") for line in word(tier.edge.port, "mntr").splitlines())
    assert (values["zk_server_state"], values["zk_proxy_name"]) == ("observer", NAME)
    assert {"proxy=true", "serverId=-1", "dataDir="} <= set(word(tier.edge.port, "conf").splitlines())
    for each in ("cons", "crst", "dirs", "dump", "envi", "isro", "srst", "stat", "wchc", "wchp", "wchs"):
        assert word(tier.edge.port, each) not in ("", f"{NOT_SERVING}\n"), each


def test_every_admin_command_answers_and_a_members_pages_say_where_to_ask(tier):
    answers = {each.names[0]: json.loads(ask(tier.edge, f"/commands/{each.names[0]}")[1]) for each in COMMANDS}
    assert {answer["error"] for answer in answers.values()} == {None}
    assert answers["leader"]["is_leader"] is False
    for path in ("/backup", "/leader/transfer", "/members", "/migration", "/tenant-move"):
        status, text = ask(tier.edge, path, "POST")
        assert (status, json.loads(text)["code"]) == (421, "not_a_member")
    assert "use the admin listener of a member" in Znoded(admin_port=tier.edge.admin_port).fails("members")


def test_its_metrics_are_documented_and_none_is_one_that_alerts_take_for_a_members(tier):
    manual = (ROOT / "docs/reference/metrics.md").read_text()
    found = metrics(tier.edge)
    own = set(re.findall(r"^\| `(znoded_proxy_\w+)(?!.*several cells)", manual, re.M))
    assert {name for name in found if name.startswith("znoded_proxy_")} == own
    assert (found["znoded_proxy_serving"], found["znoded_proxy_upstream_connected"]) == (1, 1)
    assert not found.keys() & {"znoded_serving", "znoded_writes_accepted", "znoded_leader_changes_total"}


#: What Zabbix's template "Zookeeper by HTTP" reads: of every server, of the leader, and of each connection.
ZABBIX_KEYS = {
    "approximate_data_size", "avg_election_time", "avg_fsynctime", "avg_latency", "avg_snapshottime",
    "bytes_received_count", "cnt_election_time", "cnt_fsynctime", "cnt_snapshottime", "commit_count",
    "connection_drop_count", "connection_rejected", "connection_revalidate_count", "diff_count", "ephemerals_count",
    "global_sessions", "local_sessions", "looking_count", "max_file_descriptor_count", "max_latency", "min_latency",
    "num_alive_connections", "open_file_descriptor_count", "outstanding_requests", "packets_received", "packets_sent",
    "revalidate_count", "server_state", "snap_count", "uptime", "version", "watch_count", "znode_count",
}  # fmt: skip
ZABBIX_LEADER_KEYS = {
    "learners", "pending_syncs", "quorum_size", "synced_followers", "synced_non_voting_followers", "synced_observers",
}  # fmt: skip
ZABBIX_CONNECTION_KEYS = {
    "avg_latency", "max_latency", "min_latency", "outstanding_requests", "packets_received", "packets_sent",
    "remote_socket_address",
}  # fmt: skip


def monitor(server):
    return json.loads(ask(server, "/commands/monitor")[1])


def test_every_server_has_what_zabbix_reads(tier):
    leader = next(member for member in tier.cell if member.mode() == "leader")
    for server in (*tier.cell, tier.edge):
        keys = ZABBIX_KEYS | ZABBIX_LEADER_KEYS if server is leader else ZABBIX_KEYS
        with connected(server.address):
            listing = json.loads(ask(server, "/commands/connections")[1])
        assert (listing["connections"][0].keys() >= ZABBIX_CONNECTION_KEYS, listing["secure_connections"]) == (True, [])
        assert keys <= monitor(server).keys()
        assert keys <= set(re.findall(r"^zk_(\w+)", word(server.port, "mntr"), re.M))
    wait_for_value(lambda: monitor(leader)["diff_count"], lambda count: count >= 2)
    edge = monitor(tier.edge)
    assert (edge["snap_count"], edge["commit_count"] > 0, edge["cnt_election_time"] > 0) == (1, True, True)
    assert not metrics(tier.edge).keys() & {"znoded_commit_count_total", "znoded_fsync_duration_seconds_count"}


def connect_once(server, session_id=0, password=b""):
    """The session's id and password. Unlike a client library, it never comes back for the session."""
    with socket.create_connection(("127.0.0.1", server.port), timeout=30) as connection:
        connection.sendall(struct.pack(">iiqiqi16s", 44, 0, 0, 40_000, session_id, 16, password))
        return struct.unpack(">12xq4x16s", connection.recv(40, socket.MSG_WAITALL))


def test_the_leader_counts_the_sessions_that_are_resumed_elsewhere(tier):
    leader = next(member for member in tier.cell if member.mode() == "leader")
    before = [monitor(member)["revalidate_count"] for member in tier.cell]
    session = connect_once(leader)
    for server in (*tier.cell, tier.edge):
        if server is not leader:
            connect_once(server)  # now it has applied the previous resumption; otherwise its own could lose to that
            assert connect_once(server, *session) == session
    connect_once(leader)
    grown = [monitor(member)["revalidate_count"] - count for member, count in zip(tier.cell, before, strict=True)]
    assert grown == [3 * (member is leader) for member in tier.cell]


def test_the_inherited_superuser_is_its_operator_and_a_members_token_is_not(tier):
    znoded = Znoded(admin_port=tier.edge.admin_port)
    with connected(tier.edge.address) as client:
        client.create("/held", ephemeral=True, acl=[make_digest_acl("ann", "pw", all=True)])
        session = f"0x{client.client_id[0]:x}"
        assert f"{session}\tproxy\t127.0.0.1:" in znoded.ok("sessions")
        assert f"{session}\tproxy\t127.0.0.1:" in Znoded(admin_port=tier.cell[0].admin_port).ok("sessions")
        assert "a proxy has no operator token" in znoded.fails(
            "expire-session", session, "--data-dir", tier.cell[1].data_dir
        )
        assert "may not expire" in znoded.fails("expire-session", session, "--auth", "digest:super:pw")
        assert ask(tier.edge, "/znode?path=/held")[0] == 403
        assert ask(tier.edge, "/znode?path=/held", authorization="digest super:pw")[0] == 200


def without_warnings(status):
    """These proxies list fewer upstreams than there are, which `status` says below its tables."""
    lines = status.splitlines(keepends=True)
    return "".join(line for line in lines if not line.startswith(("proxy ", "this proxy: ")))


def test_status_of_the_cluster_lists_the_proxies_with_their_clients(tier):
    znoded = Znoded(admin_port=tier.cell[0].admin_port)

    def proxy_rows(text):
        rows = [line.split("\t") for line in without_warnings(text).splitlines()[-2:]]
        return [(row[0], *row[2:4]) for row in rows]

    expected = [(NAME, "member 2", "0"), ("leaf", NAME, "1")]
    with connected(tier.leaf.address):  # the clients of an earlier test can still be reported at first
        text = wait_for_value(lambda: znoded("status").out, lambda text: proxy_rows(text) == expected)
    assert "2 proxies with 1 client\n" in text
    report = json.loads(znoded("status", "--json").out)
    assert ([each["name"] for each in report["proxies"]], len(report["members"])) == ([NAME, "leaf"], 3)


def test_status_and_the_probe_work_against_proxies(tier):
    by_admin = Znoded(admin_port=tier.edge.admin_port)
    lines = without_warnings(by_admin.ok("status")).splitlines()
    assert lines[0] == f"healthy: proxy {NAME} follows {tier.cell.peer_addresses[1]}"
    assert (lines[2].split("\t")[2], lines[-1].split("\t")[0]) == ("proxy", "leaf")
    by_hosts = Znoded(f"{tier.edge.address},{tier.leaf.address}")
    assert by_hosts.ok("status").startswith("healthy: 2 of 2 proxies serve\n")
    for znoded in (by_admin, by_hosts):
        with znoded.process("drill", "--probe", "--count=1", f"--listen=127.0.0.1:{free_port()}", "--json") as probe:
            assert (json.load(probe.stdout)["ok"], probe.wait()) == (True, 0)
    assert "names a proxy" in by_admin.fails("drill")


def test_health_says_why_while_it_starts_is_cut_off_and_drains(tmp_path):
    port = free_port()
    server = ServerProcess(tmp_path, f'[proxy]\nlisten = "tcp:{port}:interface=127.0.0.1"\n')
    proxy = ProxyProcess(tmp_path / "proxy", [f"127.0.0.1:{port}"], "[client]\ndrain_ms = 60000\n")
    by_admin = Znoded(admin_port=proxy.admin_port)

    def is_unavailable():
        status, text = wait_for_value(lambda: ask(proxy, "/readyz"), lambda answer: "no upstream" in answer[1])
        assert (status, f"127.0.0.1:{port}" in text, ask(proxy, "/healthz")[0]) == (503, True, 200)
        assert metrics(proxy)["znoded_proxy_serving"] == 0
        done = by_admin("status")
        assert (done.status, done.out.split()[:2], "no upstream" in done.out) == (1, ["unavailable:", "proxy"], True)

    with ExitStack() as stack:
        proxy.launch()
        stack.callback(proxy.kill)
        is_unavailable()
        with server:
            proxy.wait_until_it_serves()
            assert wait_for_value(lambda: listed(server))[0][1:] == ("", None)
        is_unavailable()
        assert metrics(proxy)["znoded_proxy_upstream_connected"] == 0
        assert Znoded(proxy.address)("status").out.startswith("unavailable: proxy")
        with server:
            proxy.wait_until_it_serves()
            assert metrics(proxy)["znoded_proxy_upstream_changes_total"] >= 1
            for _ in range(2):  # the drain takes its time only with a client left
                stack.enter_context(connected(proxy.address))
            os.kill(proxy.pid, signal.SIGTERM)
            assert wait_for_value(lambda: ask(proxy, "/readyz"), lambda answer: "draining" in answer[1])[0] == 503
