"""What `znoded watch` prints and runs, for a script of changes and faults."""

import json
import signal
import sys
from functools import partial
from queue import Queue
from unittest.mock import Mock

import pytest
from kazoo.exceptions import ConnectionDropped, UnimplementedError
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.protocol.states import KeeperState

from tests.cli.history.reverting import forget
from tests.cli.running import Znoded
from tests.cli.scene import acl, facts
from znoded.cli.connection.zk_client import Connection
from znoded.cli.znodes import past_values, recursive_watch, watch
from znoded.jute.ops import Op

#: The warnings of a lost connection and its return, which have no values.
RECONNECT = ["", ""]


class Script:
    """Runs a step whenever the command waits, and then presses Ctrl-C.

    A step has words: `/a=1` writes, `-/a` deletes, `/a:bob` sets an ACL, and a number lets so many seconds pass. Any
    other word is a method. A step may also be a function.
    """

    def __init__(self, scene, monkeypatch):
        self.scene, self.steps, script = scene, [], self
        self.down, self.up = scene.server.network.disconnect_commands, scene.server.network.reconnect_commands
        self.forget = partial(forget, scene.server)

        class ScriptedQueue(Queue):
            def get(self, timeout=None):
                if self.empty():
                    if not script.steps:
                        raise KeyboardInterrupt
                    script.do(script.steps.pop(0))
                return super().get(block=False)

        monkeypatch.setattr(watch, "Queue", ScriptedQueue)
        for module in watch, past_values:
            monkeypatch.setattr(module, "time", scene.clock)

    def do(self, step):
        for word in [step] if callable(step) else step.split():
            if callable(word):
                word()
            elif "=" in word:
                self.scene.put(dict([word.split("=")]))
            elif ":" in word:
                self.scene.client.set_acls(word.split(":")[0], acl(word.split(":")[1]))
            elif word[0] == "-":
                self.scene.delete(word[1:])
            elif word[0].isdigit():
                self.scene.clock.sleep(float(word))
            else:
                getattr(self, word)()

    def run(self, arguments, *steps):
        self.steps = list(steps)
        self.done = self.scene.znoded("watch", *arguments.split())
        self.warnings = facts(self.done.err)
        return self.done.out.splitlines()

    def events(self, arguments, *steps):
        """Return the events in short. `?` marks a value that is not known to be that of its change."""
        self.fields = list(map(json.loads, self.run(f"{arguments} --json", *steps)))
        return ", ".join(
            f"{each['event']} {each['path']}"
            + f"={each.get('value')}" * ("value" in each)
            + "?" * each.get("value_unknown", 0)
            for each in self.fields
        )


@pytest.fixture
def script(scene, monkeypatch):
    return Script(scene, monkeypatch)


def test_a_znode_and_the_names_of_its_children(script):
    assert script.events("/a", "/a=1", "/a=2", "/a/c= /a/b=", "/a/b=3 /a/b/x=", "-/a/c", "-/a /a=4 /a/b=", "-/a") == (
        "absent /a, created /a=1, changed /a=2, created /a/b, created /a/c, deleted /a/c, "
        "deleted /a/b, deleted /a, created /a=4, created /a/b, deleted /a/b, deleted /a"
    )
    assert (script.done.status, script.warnings) == (130, [])


def test_lines_have_the_time_and_a_count_ends_them(scene, script):
    scene.server.has_admin = False
    script.do("/app=1")
    lines = script.run("/app -r -n3", "5 /app=2 /app=3", "-/app", "/app=4")
    later = [
        f"2026-03-01T13:00:05Z {each}" for each in ("changed /app (value unknown)", "changed /app = 3", "deleted /app")
    ]
    assert (script.done.status, lines) == (0, ["2026-03-01T13:00:00Z exists /app = 1", *later])
    script.do("/app=")
    assert (script.events("/App"), script.warnings) == ("absent /App", ["/App /app"])


def test_after_an_outage_or_a_timeout_it_compares_again(scene, script):
    script.do("/a=1 /a/b=")
    slow = partial(scene.server.before, Op.GET_DATA, KazooTimeoutError)
    events = script.events("/a", "down /a=2 -/a/b", "up", slow, "/a=3")
    assert (events, script.warnings) == ("exists /a=1, changed /a=2, deleted /a/b, changed /a=3", RECONNECT)
    assert (script.fields[-1]["revision"], "lost" in script.done.err.splitlines()[0]) == (
        scene.client.exists("/a").mzxid,
        True,
    )


def test_it_ends_when_the_root_is_closed_or_kazoo_gives_up(scene, script, monkeypatch):
    monkeypatch.setattr("znoded.cli.connection.session_factory.DIAGNOSIS_TIMEOUT_S", 0)
    script.do("/a=1")
    for step in lambda: scene.server.network.sessions[-1].disconnect(KeeperState.CLOSED), "/a=2 /a:bob":
        assert (script.events("/a", step), script.done.status) == ("exists /a=1", 1)


def test_overtaken_values_come_from_the_history_and_never_go_back(scene, script):
    script.do("/a=0")
    assert (
        script.events("/a -r", "/a/b=1 /a/b=2 -/a/b /ab=")
        == "exists /a=0, created /a/b=1, changed /a/b=2, deleted /a/b"
    )
    assert script.fields[2]["revision"] == script.fields[1]["revision"] + 1 == scene.client.exists("/a").pzxid - 1
    scene.server.refuse("/znode", 410, "compacted", times=2)
    assert script.events("/a -r", "/a/b=1 -/a/b /a=1 /a=2 /a=3", "/a=4 /a=5") == (
        "exists /a=0, created /a/b=None?, deleted /a/b, changed /a=3?, changed /a=3?, changed /a=3, "
        "changed /a=4, changed /a=5"
    )
    assert len({each["revision"] for each in script.fields[3:6]}) == 1


def test_a_slow_history_is_asked_once_a_batch_and_a_broken_one_once_a_minute(scene, script):
    scene.server.before("/znode", partial(scene.clock.sleep, 3))
    assert script.events("/ -r", "/=1 /=2 /=3", "/=4 /=5").replace("changed /=", "") == "exists /=, 1, 3?, 3, 4, 5"
    scene.server.rewrite("/znode", lambda _: {}, times=1)
    past, found = past_values.PastValues(Connection(scene.hosts)), []
    for seconds in 0, 59, 2:
        scene.clock.sleep(seconds)
        found.append(bool(past.read("/", scene.revision)))
    assert found == [False, False, True]


def test_a_replay_has_each_change_once_also_of_a_transaction_that_was_cut_off(scene, script):
    def cut_off():
        session = scene.server.network.sessions[-1]
        session.is_sending = True
        with scene.client.transaction() as transaction:
            transaction.create("/t", b"1")
            transaction.set_data("/t", b"2")
            transaction.create("/u")
        session.is_sending = False
        for _ in range(3):  # with the event of the watch on the children
            session._read_socket(0)
        script.do("down /end= up")

    events = script.events("/ -r", "down /a=1 -/a", "up", "/b=2 down /b=3 up", cut_off)
    assert events == (
        "exists /=, created /a=1, deleted /a, created /b=2, changed /b=3, "
        "created /t=2?, changed /t=2, created /u=, created /end="
    )
    assert script.warnings == RECONNECT * 3


@pytest.mark.parametrize("missed", ["", "-/a /a=", "replace"])
def test_a_deletion_just_before_the_replay_is_printed_once(scene, script, missed):
    def watch_children():
        scene.server.network.sessions[-1].client.get_children("/a", lambda _event: None)
        scene.server.before(Op.SET_WATCHES2, partial(script.do, "-/a /end="))

    def replace():
        with scene.client.transaction() as transaction:
            transaction.delete("/a")
            transaction.create("/a")

    script.watch_children, script.replace = watch_children, replace
    script.do("/a=")
    events = script.events("/ -r", f"down {missed} up watch_children")
    assert events == f"exists /=, {'deleted /a, created /a=, ' * bool(missed)}deleted /a, created /end="


@pytest.mark.parametrize("is_zookeeper", [False, True])
def test_without_a_replay_it_says_so_and_prints_what_differs(scene, script, is_zookeeper):
    scene.server.is_zookeeper = is_zookeeper
    script.do("/gone/x= /same= /value=1")
    outage = f"down /brief= -/brief -/gone /value=2 /new/x= {'' if is_zookeeper else 'forget'} up"
    assert script.events("/ -r", "/gone/y= /same=1", outage, "/value=3") == (
        "exists /=, created /gone/y=, changed /same=1, deleted /gone/y, deleted /gone/x, deleted /gone, "
        "changed /value=2, created /new=, created /new/x=, changed /value=3"
    )
    assert script.warnings == [*RECONNECT, "/"]


def test_a_read_that_overtakes_the_replay_is_not_believed(scene, script):
    def arm():
        scene.server.before(Op.GET_DATA, ConnectionDropped)
        scene.server.before(Op.GET_DATA, partial(script.do, "/b=2 /b=3"), skip=1)

    script.do("/b=1")
    assert script.events("/ -r", arm, "down up") == "exists /=, changed /b=2, changed /b=3"


def test_it_says_when_the_output_falls_behind_and_once_what_it_may_not_read(scene, script, monkeypatch):
    monkeypatch.setattr(recursive_watch, "MAX_PENDING", 2)
    hide = partial(scene.put, {"/a/h": ("", "bob")})
    events = script.events("/ -r", "/a=1 /a=2 /a=3", hide, "/a/b=", "-/a/h", hide)
    assert (events, script.warnings) == (
        "exists /=, created /a=1, changed /a=2, changed /a=3, created /a/b=",
        ["2 /", "/a/h", "/a/h"],
    )


def test_it_compares_on_a_server_without_recursive_watches(scene, script):
    scene.server.before(Op.ADD_WATCH, UnimplementedError)
    events = script.events("/a -r", "/a/b=1", "/a/b=2", "-/a")
    assert events == "absent /a, created /a=, created /a/b=1, changed /a/b=2, deleted /a/b, deleted /a"
    assert len(script.warnings) == 1


def test_overtaken_values_are_not_sought_at_the_default_admin_port(scene, script, monkeypatch):
    other, scene.znoded = scene.server.network.start(), Znoded()
    monkeypatch.setattr("znoded.cli.connection.zk_client.DEFAULT_HOSTS", scene.server.address)
    monkeypatch.setattr("znoded.cli.connection.admin_access.DEFAULT_URL", other.admin_url)
    assert "=first" in script.events("/chroot -r", "/=first /=second")
    assert {path for path, _ in other.requests} <= {"/cluster/id"}


def test_each_line_is_flushed_before_the_next_wait(script):
    flushed = []
    script.run("/a --json", lambda: flushed.append(json.loads(sys.stdout.buffer.getvalue())))
    assert flushed == [{"time": "2026-03-01T13:00:00Z", "event": "absent", "path": "/a"}]


def test_a_hidden_child_of_a_new_znode_is_named(scene, script):
    script.run("/a -r", "/a=", partial(scene.put, {"/a/h": ("", "bob")}))
    assert script.warnings == ["/a/h"]


def test_a_quiet_watch_needs_only_the_history_since_its_last_reply(scene, script):
    script.ping = lambda: scene.server.network.sessions[-1].client.exists("/")
    events = script.events("/a -r", "/other= forget ping down /a=1 -/a up")
    assert (events, script.warnings) == ("absent /a, created /a=1, deleted /a", RECONNECT)


def test_it_goes_on_at_a_cluster_that_has_replaced_its_own(scene, script):
    script.recover = partial(setattr, scene.server.api.replica, "cluster_id", "ff" * 16)
    assert script.events("/a", "down recover /a=1 up") == "absent /a, created /a=1"


class TestExec:
    @pytest.fixture
    def runs(self, script, monkeypatch):
        """Returns a function that gives the input of each run of a command that ends with some statuses, and then 0."""

        def runs(arguments, statuses, *steps):
            def start(command, stdin, stdout, env, shell, **_):
                assert (shell, stdout) == (True, sys.__stderr__ if "--json" in arguments else None)
                seen.append(f"{env['ZNODED_EVENT']} {stdin.read().decode()}".strip())
                stat = script.scene.client.exists(env["ZNODED_PATH"])
                assert (command, env["ZNODED_REVISION"]) == ("job", str(stat.mzxid) if stat else "")
                return Mock(returncode=statuses.pop(0) if statuses else 0)

            seen = []
            monkeypatch.setattr(watch.subprocess, "Popen", start)
            script.run(f"/a --exec job {arguments}", *steps)
            return ", ".join(seen)

        return runs

    @pytest.mark.parametrize("option", ["", "-r"])
    def test_each_batch_gives_the_newest_state_and_a_failure_is_not_repeated(self, script, runs, option):
        seen = runs(f"{option} --allow-missing", [3], "20", "/a=1 /a=2", "/a/b=", "down /a=3", "up", "-/a")
        assert seen == "absent, created 2, changed 2, changed 3, deleted"
        assert (script.done.out, script.warnings) == ("", ["3", *RECONNECT])

    @pytest.mark.parametrize("option", ["", "-r"])
    def test_nothing_runs_while_the_znode_is_missing(self, script, runs, option):
        assert runs(option, [], "20", "/a=1 /a/b=", "-/a", "20", "/a=") == "created 1, created"
        assert script.warnings == ["/a", "/a"]

    def test_a_deletion_ends_the_retries_and_fails_a_count(self, script, runs):
        script.do("/a=1")
        assert runs("--retry", [7], "-/a", "20", "20", "/a=2") == "exists 1, created 2"
        assert script.warnings == ["7", "1", "/a"]
        assert (runs("-n1 --json", [], "-/a"), script.done.status) == ("exists 2", 1)
        script.run("/a --allow-missing")
        assert script.done.status == 2

    @pytest.mark.parametrize("option", ["", "-r", "--allow-missing"])
    def test_an_unreadable_znode_ends_the_watch_without_a_run(self, script, runs, option):
        script.do("/a=1")
        assert (runs(option, [], "/a=2 /a:bob", "11"), script.done.status) == ("exists 1", 1)
        assert (runs(option, []), script.done.status) == ("", 1)

    def test_a_count_ends_with_the_last_status(self, script, runs):
        script.do("/a=0")
        for statuses, expected in ([3, 4, 0], 0), ([0, 0, -9], 1):
            runs("-n2 --json", list(statuses), "/a=1", "/a=2", "/a=3")
            reported = [json.loads(line)["exit_status"] for line in script.done.out.splitlines()]
            assert (reported, script.done.status) == (statuses, expected)

    def test_a_value_that_was_read_ahead_of_its_event_is_not_given_twice(self, scene, script, runs):
        scene.server.before(Op.SYNC, ConnectionDropped)
        scene.server.before(Op.SYNC, partial(script.do, "/a=1"), skip=1)
        assert runs("", [], "0") == "exists 1"

    @pytest.mark.parametrize("option", ["", "-r"])
    def test_a_change_that_an_acl_has_hidden_is_found_after_ten_seconds(self, script, runs, option):
        for seconds, expected in ("9", "exists 1"), ("11", "exists 1, changed 2"):
            script.do("/a=1")
            assert runs(option, [], "/a:bob /a=2 /a:all", seconds) == expected

    def test_retries_back_off_keep_their_event_and_hold_up_the_count(self, script, runs):
        assert runs("--retry --allow-missing", [7, 7], "0.9") == "absent"
        steps = "1.1", "/a=1", "/a=2", "8.1", "10.1", "30", "/a=3", "1.1", "/a=4"
        assert (
            runs("--retry -n3 --allow-missing", [7] * 5 + [0, 7], *steps)
            == "absent, absent, created 1, created 2, created 2, created 2, changed 3, changed 3"
        )
        assert (script.warnings[1::2], script.done.status) == (["1", "2", "4", "8", "10", "1"], 0)
        script.run("/a --retry")
        assert script.done.status == 2

    @pytest.mark.parametrize(("number", "ends_s"), [(signal.SIGINT, 4), (signal.SIGTERM, 6)])
    def test_a_signal_stops_the_commands_group_and_kills_it_after_five_seconds(
        self, scene, script, monkeypatch, number, ends_s
    ):
        def signal_group(group, sent_number):
            if scene.clock.time() > start_s + ends_s:
                raise ProcessLookupError
            sent.extend([(group, sent_number)] * bool(sent_number))

        def start(*_, start_new_session, **_others):
            assert start_new_session
            signal.getsignal(number)(number, None)
            return Mock(pid=-7, poll=lambda: None)

        sent, start_s, handler = [], scene.clock.time(), signal.getsignal(number)
        monkeypatch.setattr(watch.subprocess, "Popen", start)
        monkeypatch.setattr(watch.os, "killpg", signal_group)
        script.run("/a --exec job --allow-missing", "0")
        assert sent == [(-7, signal.SIGTERM), *[(-7, signal.SIGKILL)] * (ends_s > 5)]
        assert (script.done.status, script.steps, signal.getsignal(number)) == (130, ["0"], handler)
