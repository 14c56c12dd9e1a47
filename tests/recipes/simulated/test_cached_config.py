"""When a CachedConfig reads, waits, warns and saves, and how a forked process takes it over."""

import os
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from types import SimpleNamespace

import pytest

from znoded.jute.ops import Op
from znoded.library_core import config_file
from znoded.recipes import CachedConfig, ConfigUnavailable, cached_config


def number(znodes):
    return int(znodes["n"])


@pytest.fixture
def file(tmp_path):
    return tmp_path / "var/cache/config"


@pytest.fixture
def seen():
    return []


@pytest.fixture
def make(other, file, seen):
    """Return a function that makes a CachedConfig of /app, whose value is 7."""
    other.create("/app/n", b"7", makepath=True)
    defaults = {"validate": number, "cache_file": file, "on_change": seen.append, "jitter_s": 0}

    def make(client="a", path="/app", **options):
        config = CachedConfig(client, path, **defaults | options)
        stack.callback(config.close)
        return config

    with ExitStack() as stack:
        yield make


@pytest.fixture
def write(sim, other):
    def write(data):
        other.set("/app/n", data)
        sim.settle()

    return write


def state(config):
    return config.value, config.is_current, config.error


def test_it_follows_only_between_start_and_close(sim, app, make, write, seen):
    config = make()
    pytest.raises(ConfigUnavailable, lambda: config.value).match("/app")
    assert (config.is_current, config.error) == (False, None)
    for value in 7, 8:
        with config:
            assert config.start() is config
            assert state(config) == (value, True, None)
        write(b"8")
        assert state(config) == (value, False, None)
        assert app.threads == app.open_sockets == []
    assert (seen, sim.records) == ([7, 8], [])


@pytest.mark.parametrize("is_saved", [False, True])
def test_only_the_first_read_has_no_jitter(sim, make, write, file, seen, monkeypatch, is_saved):
    monkeypatch.setattr(cached_config, "random", SimpleNamespace(uniform=lambda low, high: (low + high) / 2))
    if is_saved:
        config_file.save(file, "/app", {"n": b"3"})
    with sim.takes(0):
        config = make(jitter_s=8).start()
    with sim.takes(4):
        write(b"8")
        assert state(config) == (7, False, None)
        sim.until(lambda: config.is_current)
    assert (seen, config_file.load(file, "/app")) == ([7, 8], {"n": b"8"})


@pytest.mark.parametrize(("timeout_s", "wait_s"), [(9, 2), (0.5, 0.5)])
def test_a_start_in_an_outage_uses_the_saved_value(sim, app, make, file, seen, timeout_s, wait_s):
    config_file.save(file, "/app", {"n": b"7"})
    app.cut()
    with sim.takes(wait_s):
        config = make(timeout_s=timeout_s).start()
    assert state(config) == (7, False, None)
    assert [str(file) in each and "/app" in each for each in sim.logged("WARNING")] == [True]
    file.unlink()
    app.mend()
    sim.until(lambda: config.is_current)
    assert (seen, file.exists()) == ([7], False), "an equal value is neither announced nor saved again"


def test_a_start_with_a_rejected_value_needs_a_saved_one(sim, app, make, write, file):
    write(b"many")
    config = make()
    with sim.takes(10), pytest.raises(ConfigUnavailable, match=r"/app.* 10 s.*many") as raised:
        config.start()
    assert isinstance(raised.value.__cause__, ValueError)
    pytest.raises(ConfigUnavailable, lambda: config.value)
    assert app.open_sockets == []
    assert ["many" in each for each in sim.logged("WARNING")] == [True]
    config_file.save(file, "/app", {"n": b"3"})
    with sim.takes(0):
        assert (config.start().value, config.is_current) == (3, False)
    write(b"8")
    assert state(config) == (8, True, None)


@pytest.mark.parametrize("is_own", [True, False])
def test_a_long_outage_is_an_error_until_it_ends(sim, app, make, write, is_own):
    config = make("b" if is_own else app.connect("b")).start()
    app.cut()
    with sim.takes(5):
        sim.until(lambda: config.error)
    assert ("b:2181" in str(config.error), "restart()" in str(config.error)) == (True, not is_own)
    app.mend()
    sim.until(lambda: config.is_current)
    write(b"8")
    assert state(config) == (8, True, None)


def test_its_own_client_accepts_a_server_that_has_lost_writes(sim, app, make):
    config = make().start()
    app.cut()
    app.server = type(sim.server)(sim.world)
    sim.settle()
    app.mend()
    app.connect().create("/app/n", b"3", makepath=True)
    sim.until(lambda: config.value == 3, 10)


def test_it_reads_validates_and_saves_only_what_has_changed(sim, app, client, other, make, write, file):
    other.create("/apple")
    validated = []
    make(client, validate=validated.append).start()
    make(client, "/apple", validate=None, cache_file=None, on_change=None).start()
    file.unlink()
    app.requests.clear()
    other.set("/apple", b"red")
    write(b"7")
    sim.sleep(5)
    assert (app.requests.count(Op.SYNC), app.requests.count(Op.GET_DATA)) == (2, 2)
    assert (validated, file.exists()) == ([{"n": b"7"}], False)


@pytest.mark.parametrize("op", [Op.SYNC, Op.GET_DATA])
def test_a_close_ends_a_read_that_gets_no_answer(sim, app, client, other, make, op):
    before = app.threads
    config = make(client).start()
    other.set_async("/app/n", b"8")
    app.run_to_reply(op)
    assert not config.is_current
    config.close()
    sim.sleep(0.2)
    assert (config.value, app.threads, client.connected, sim.records) == (7, before, True, [])


def test_a_value_that_is_validated_after_a_close_is_dropped(client, make, write, file, seen):
    config = make(client, validate=lambda znodes: config.close() if seen else number(znodes)).start()
    write(b"8")
    assert (config.value, seen, config_file.load(file, "/app")) == (7, [7], {"n": b"7"})


def test_the_updates_outlive_an_exit_in_on_change(sim, make, write):
    config = make(on_change=sys.exit).start()
    write(b"8")
    assert state(config) == (8, True, None)
    assert ["sys.exit()" in each for each in sim.logged("ERROR")] == [True, True]


def test_an_exit_in_validate_rejects_the_value(make, write):
    config = make(validate=lambda znodes: number(znodes) or sys.exit("n is 0")).start()
    write(b"0")
    assert (config.value, config.is_current, str(config.error)) == (7, False, "validate called sys.exit('n is 0')")
    write(b"8")
    assert state(config) == (8, True, None)


def test_failures_of_the_file_and_the_callback_are_logged_once_for_each_value(sim, make, write, file):
    file.parent.parent.touch()
    config = make(on_change=lambda _value: 1 / 0).start()
    write(b"8")
    sim.sleep(5)
    assert state(config) == (8, True, None)
    assert [str(file) in each for each in sim.logged("WARNING")] == [True, True]
    assert ["/app" in each for each in sim.logged("ERROR")] == [True, True]
    file.parent.parent.unlink()
    with sim.takes(1, 0.1):
        sim.until(file.exists)


def test_the_file_names_the_path_with_its_chroot(make, write, file):
    make("a/app", "/").start()
    write(b"8")
    assert config_file.load(file, "/app") == {"n": b"8"}


@pytest.mark.parametrize("owner", [0, 1200, 1300])
def test_only_a_file_of_this_user_or_root_is_trusted(file, monkeypatch, owner):
    config_file.save(file, "/app", {"n": b"3"})
    system = SimpleNamespace(geteuid=lambda: 1200, fstat=lambda _: SimpleNamespace(st_uid=owner))
    monkeypatch.setattr(config_file, "os", system)
    if owner == 1300:
        pytest.raises(ValueError, config_file.load, file, "/app")
    else:
        assert config_file.load(file, "/app") == {"n": b"3"}


@contextmanager
def forked_without_hooks():
    """Look like a child of this process. Yields the targets of the threads that are started, which do not run."""
    pid, targets = os.getpid(), []

    def thread(target, daemon):
        assert daemon
        return SimpleNamespace(start=lambda: targets.append(target))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cached_config.threading, "Thread", thread)
        patch.setattr(os, "getpid", lambda: pid + 1)
        yield targets


@pytest.mark.parametrize(("call", "dials"), [("close", 1), ("start", 2)])
def test_a_close_or_a_start_in_a_child_forestalls_the_takeover(sim, app, make, call, dials):
    config = make().start()
    with forked_without_hooks() as targets:
        assert config.value == 7
        getattr(config, call)()
        sim.start(*targets)
        assert (len(app.dials), config.is_current) == (dials, call == "start")


def test_a_child_that_cannot_connect_keeps_the_value_and_says_why(sim, app, make):
    config = make().start()
    with forked_without_hooks() as targets:
        assert config.error is None
        app.can_start_threads = False
        sim.start(*targets).result()
        assert (config.value, config.is_current, type(config.error)) == (7, False, RuntimeError)
        assert ["/app" in each for each in sim.logged("WARNING")] == [True]
    app.can_start_threads = True


@pytest.mark.parametrize("use", ["value", "is_current", "error"])
def test_the_first_use_after_a_fork_without_hooks_takes_over(sim, app, client, make, write, seen, use):
    config, closed = make(client).start(), make(client, on_change=None).start()
    closed.close()
    with forked_without_hooks() as targets:
        assert getattr(config, use) == getattr(closed, use) == getattr(config, use)
        (follow,) = targets
        sim.start(follow)
        write(b"8")
        assert (seen, state(config), closed.value, len(app.dials)) == ([7, 8], (8, True, None), 7, 2)


@pytest.mark.filterwarnings("ignore:.*multi-threaded:DeprecationWarning")
def test_a_child_takes_over_by_itself_unless_it_runs_a_program(sim, app, make, monkeypatch):
    monkeypatch.setattr(cached_config, "_thread", SimpleNamespace(start_new_thread=lambda call, _: app.spawn(call)))
    config = make().start()
    before = app.threads
    assert subprocess.call(["true"], preexec_fn=lambda: os._exit(app.threads != before)) == 0
    if not (pid := os.fork()):
        try:
            with sim.takes(2):
                sim.until(lambda: len(app.dials) == 2)
            sim.settle()
            os._exit(state(config) != (7, True, None))
        finally:
            os._exit(2)
    assert os.waitpid(pid, 0)[1] == 0
