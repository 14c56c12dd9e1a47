"""Every state in which a real member or proxy waits, as the commands, the four-letter words and the page show it."""

from __future__ import annotations

import json
import os
import re
import shutil
from collections.abc import Callable
from contextlib import ExitStack
from typing import NamedTuple
from urllib.request import urlopen

import pytest

from tests.cli.running import Znoded, connected
from tests.contract.upgrade.conftest import LAST, python_of
from tests.faults.crash.conftest import disk as disk
from tests.faults.crash.full_disk import fill_disk
from tests.support.cluster_processes import CellProcesses
from tests.support.pki import Pki
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import free_port
from tests.support.waiting import wait_for_value, wait_until
from tests.zab_raft.damage import flip_text
from znoded.common.word_client import send_word
from znoded.status.reports import NOT_SERVING

pytestmark = pytest.mark.tier("interop")


SECRET = "the secret of this cluster"
#: A short log and slow snapshots keep a member waiting for as long as a test looks at it.
TOML = f"""
[log]
segment_bytes = 65536
checkpoint_bytes = 65536
[cluster]
secret = "{SECRET}"
log_tail_bytes = 65536
snapshot_bytes_per_second = 65536
auto_replace = true
"""
MARK = b"a value to damage"
PROBE = ("drill", "--probe", "--count=1", "--listen=127.0.0.1:0", "--timeout=2")


class Site:
    """Three members that have not started. `last` is the one that waits, and `first` is left in order."""

    def __init__(self, request, stack):
        self.request, self.stack, self.path = request, stack, request.getfixturevalue("tmp_path")
        self.cluster = CellProcesses(self.path, lambda _number: TOML)
        self.first, self.second, self.last = self.cluster
        for member in self.cluster:
            stack.callback(member.kill)

    def edit(self, old, new, *members):
        for member in members or self.cluster:
            file = member.directory / "member.toml"
            file.write_text(file.read_text().replace(old, new))

    def start(self):
        self.cluster.start()
        self.operate("transfer-leader", 1)

    def operate(self, *arguments):
        Znoded(admin_port=self.first.admin_port).ok(*arguments, "--data-dir", self.first.data_dir)

    def write(self, count=40):
        with connected(self.first.address) as client:
            for _ in range(count):
                client.create("/n", MARK + os.urandom(500_000), sequence=True)

    def wipe(self):
        self.last.kill()
        shutil.rmtree(self.last.data_dir)


def empty(site):
    site.last.launch()


def empty_with_workers(site):
    site.edit("[log]", "[client]\nworkers = 1\n[log]", site.last)
    site.last.launch()


def without_own_host(site):
    own = site.cluster.peer_addresses[2]
    site.edit("[cluster]\n", f'[cluster]\nlisten = "tcp:{own.partition(":")[2]}:interface=127.0.0.1"\n', site.last)
    site.edit(own, own.replace("127.0.0.1", "0.0.0.0"), site.last)
    site.last.launch()


def seeded(site):
    site.start()
    site.write(1)
    site.operate("backup", site.path / "backup")
    site.cluster.stop()
    site.wipe()
    Znoded().ok("restore", site.path / "backup", "--data-dir", site.last.data_dir)
    site.last.launch()


def not_added(site):
    """With a seed it does not serve as a proxy meanwhile."""
    site.start()
    site.write(1)
    site.operate("backup", site.path / "backup")
    site.wipe()
    site.operate("members", "remove", 3)
    Znoded().ok("restore", site.path / "backup", "--data-dir", site.last.data_dir)
    site.last.launch()


def not_replaced(site):
    site.edit("auto_replace = true", "auto_replace = false")
    site.start()
    site.wipe()
    site.last.launch()


def first_snapshot(site):
    site.start()
    site.wipe()
    site.write()
    site.last.launch()


def far_behind(site):
    site.start()
    site.last.kill()
    site.write(160)
    site.last.launch()


def learner_far_behind(site):
    site.edit("[cluster.members.3]\n", '[cluster.members.3]\nrole = "learner"\n')
    far_behind(site)


def under_repair(site):
    site.start()
    site.write()
    site.last.stop()
    flip_text(site.last.data_dir / "state" / "data.mdb", MARK)
    site.last.launch()
    wait_until(lambda: not site.last.running)
    site.last.launch()


def under_repair_alone(site):
    under_repair(site)
    site.first.kill()
    site.second.kill()


def log_lost(site):
    site.edit("auto_replace = true", "auto_replace = false")
    site.start()
    site.last.stop()
    shutil.rmtree(site.last.data_dir / "log")
    site.last.launch()


def every_log_lost(site):
    site.start()
    site.write(1)
    site.cluster.stop()
    for member in site.cluster:
        shutil.rmtree(member.data_dir / "log")
        member.launch()


def rolled_back(site):
    site.edit("auto_replace = true", "auto_replace = false")
    site.start()
    site.last.stop()
    shutil.copytree(site.last.data_dir, site.path / "old")
    site.last.start()
    site.write(2)
    site.last.wait_until_it_serves()
    site.wipe()
    shutil.copytree(site.path / "old", site.last.data_dir)
    site.last.launch()


def removed(site):
    site.start()
    site.operate("members", "remove", 3)


def given_up(site):
    secret = site.path / "secret"
    secret.touch(0o600)
    secret.write_text(SECRET.upper())
    site.edit("[log]", f'[proxy]\nsecret_file = "{secret}"\n[log]', site.first)  # or it would serve as a proxy
    site.start()
    site.cluster.stop()
    Znoded().ok("recover", site.first.data_dir, "--give-up", "2,3")
    site.first.start()
    site.last.launch()
    wait_until(lambda: not site.last.running)
    site.last.launch()


def no_quorum(site):
    site.start()
    site.first.kill()
    site.second.kill()


def others_hang(site):
    site.start()
    site.first.pause()
    site.second.pause()


def wrong_secret(site):
    site.start()
    site.last.kill()
    site.edit(SECRET, SECRET.upper(), site.last)
    site.last.launch()


def empty_with_wrong_secret(site):
    wrong_secret(site)
    site.wipe()
    site.last.launch()


def expired_peer_certificate(site):
    pki = Pki(site.path)
    good = str(pki.issue("member").pem)
    site.edit("[cluster.members.1]", f'[cluster.tls]\ncertificate = "{good}"\nca = "{pki.ca}"\n[cluster.members.1]')
    site.start()
    site.last.kill()
    site.edit(good, str(pki.issue("expired", days=-1).pem), site.last)
    site.last.launch()


def another_cluster(site):
    site.start()
    site.cluster.stop()
    site.last.data_dir.rename(site.path / "old")
    for member in site.first, site.second:
        shutil.rmtree(member.data_dir)
    site.start()
    site.wipe()
    (site.path / "old").rename(site.last.data_dir)
    site.last.launch()


def full_disk(site):
    volume = site.request.getfixturevalue("disk")
    site.last.data_dir = volume / "data"
    site.start()
    fill_disk(volume / "ballast")
    site.write(8)


def migrating_without_zookeeper(site):
    servers = "".join(f"server.{n}=127.0.0.1:{free_port()}:{free_port()};127.0.0.1:{free_port()}\n" for n in (7, 8, 9))
    (site.path / "zoo.cfg").write_text(f"dataDir={site.path}/zookeeper\ninitLimit=5\nsyncLimit=5\n{servers}")
    site.edit("[log]", f'[migrate]\nzoo_cfg = "{site.path}/zoo.cfg"\n[log]')
    for member in site.cluster:
        member.launch()
    wait_until(lambda: Znoded(admin_port=site.last.admin_port)("members").status == 0)


def proxy_without_copy(site):
    site.last = ProxyProcess(site.path / "proxy", site.cluster.peer_addresses)
    site.stack.callback(site.last.kill)
    site.last.launch()


class State(NamedTuple):
    """`reason` is a pattern of what the member says, `at_leader` of what a leader that serves says of it."""

    cause: Callable[[Site], None]
    reason: str
    at_leader: str | None = None
    lacks_quorum: bool = False


WAITS_TO_JOIN = "runs without this cluster's data, and waits to join"
STATES = [
    State(empty, "member 1 has not bootstrapped"),
    State(empty_with_workers, "member 1 has not bootstrapped"),
    State(without_own_host, "own host is a wildcard"),
    State(seeded, "member 1, member 2 did not answer"),
    State(not_added, "members add", "leads"),
    State(not_replaced, "members replace", WAITS_TO_JOIN),
    State(first_snapshot, "does not vote yet", "snapshot"),
    State(far_behind, "catching up", "snapshot"),
    State(learner_far_behind, "catching up", "snapshot"),
    State(under_repair, "being repaired", "snapshot"),
    State(under_repair_alone, "being repaired.*no leader"),
    State(log_lost, "data/log", WAITS_TO_JOIN),
    State(every_log_lost, "data/log"),
    State(rolled_back, "excluded", WAITS_TO_JOIN),
    State(removed, "was removed", "leads"),
    State(given_up, "given up", "leads"),
    State(no_quorum, "no quorum", lacks_quorum=True),
    State(others_hang, "no quorum", lacks_quorum=True),
    State(wrong_secret, "member 2: .*handshake fails.*secret", "handshake fails.*secret"),
    State(empty_with_wrong_secret, "handshake fails.*secret", "handshake fails.*secret"),
    State(expired_peer_certificate, "member 2: .*handshake fails.*expired", "handshake fails.*certificate"),
    State(another_cluster, "member 2: .*handshake fails.*cluster", "handshake fails.*cluster"),
    State(full_disk, "disk is full", "disk is full"),
    State(migrating_without_zookeeper, "does not follow ZooKeeper"),
    State(proxy_without_copy, "no upstream"),
]


def said(znoded, pattern, *arguments):
    """The first run of a command that says so. A traceback in any run fails the test."""
    return wait_for_value(lambda: znoded(*arguments), lambda done: re.search(pattern, done.out + done.err))


def wait_for_page(page, server, selector, pattern):
    page.goto(server.admin_url)
    return wait_for_value(page.locator(selector).inner_text, re.compile(pattern).search)


def check_commands(state, server):
    by_admin, by_hosts = Znoded(admin_port=server.admin_port), Znoded(server.address)
    pattern = state.reason if isinstance(server, ProxyProcess) else f"not serving: .*({state.reason})"
    for znoded in by_admin, by_hosts:
        text = said(znoded, pattern, "status")
        assert text.status == 1
        assert bool(re.search("(:|is) no quorum", text.out + text.err)) == state.lacks_quorum
        assert not json.loads(said(znoded, pattern, "status", "--json", "--strict").out)["healthy"]
        assert znoded("status", terminal=True).status == 1
        said(znoded, "proxy" if isinstance(server, ProxyProcess) else pattern, "members")
    assert by_admin("members", "--json", "--incarnations").status == int(state.cause is not migrating_without_zookeeper)


def check_words(server):
    address = "127.0.0.1", server.port
    assert {send_word(address, word, 30) for word in (b"srvr", b"stat", b"mntr")} == {f"{NOT_SERVING}\n"}
    assert send_word(address, b"ruok", 30) == "imok"
    with urlopen(f"{server.admin_url}/commands/srvr", timeout=30) as response:
        assert json.load(response)["error"] == NOT_SERVING
    assert (server.probe("/healthz"), wait_until(lambda: server.probe("/readyz"))) == (200, 503)


@pytest.mark.parametrize("state", STATES, ids=lambda state: state.cause.__name__)
def test_a_server_that_waits_says_so_and_why(state, browser, request):
    with ExitStack() as stack:
        site, page, script_errors = Site(request, stack), stack.enter_context(browser.new_page()), []
        page.on("pageerror", lambda error: script_errors.append(error))
        state.cause(site)
        check_commands(state, site.last)
        check_words(site.last)
        wait_for_page(page, site.last, "#banner", f"not serving.*({state.reason})")
        assert (page.locator("#status").inner_text() == "No quorum") == state.lacks_quorum
        if state.at_leader:
            for znoded in Znoded(site.first.address), Znoded(admin_port=site.first.admin_port):
                assert "no quorum" not in said(znoded, state.at_leader, "status").out
                said(znoded, state.at_leader, "members")
            said(Znoded(site.cluster.addresses), f"{state.reason}|belongs to cluster", "status")
            wait_for_page(page, site.first, "#view", state.at_leader.replace("leads", "leader"))
        assert not script_errors
        assert "Traceback" not in site.last.log()


@pytest.mark.parametrize("cause", [empty, first_snapshot, under_repair, removed])
def test_other_commands_end_without_a_traceback(cause, request):
    with ExitStack() as stack:
        cause(site := Site(request, stack))
        znoded, token = Znoded(admin_port=site.last.admin_port), f"--data-dir={site.last.data_dir}"
        reason = next(each.reason for each in STATES if each.cause is cause)
        said(znoded, reason, "status")
        assert re.search(reason, znoded.fails("drill"))
        with Znoded(site.last.address).process(*PROBE) as probe:
            assert re.search(f"{reason}| ok ", probe.communicate()[0])
        for command in ["top", "--once"], ["alarms", "list"], ["sessions"]:
            assert znoded(*command, "--timeout=2").status in (0, 1)
        for command in ["rebalance", "--dry-run"], ["transfer-leader"]:
            assert znoded(*command, token, "--timeout=2").status == 1
        stop = znoded("pre-stop", "zk", token, "--account", site.path, "--admin-port", site.last.admin_port)
        assert stop.status in (0, 1)


@pytest.mark.parametrize("cause", [empty, first_snapshot, under_repair])
def test_a_waiting_member_of_the_last_release_gives_no_traceback(cause, request):
    with ExitStack() as stack:
        site = Site(request, stack)
        for member in site.cluster:
            member.python = python_of(LAST)
        cause(site)
        znoded = Znoded(admin_port=site.last.admin_port)
        assert said(znoded, "not serving|has not joined", "status").status == 1
        assert znoded("members").status == 1
        assert Znoded(site.last.address)("status", "--json").out
