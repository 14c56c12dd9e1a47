"""A holder leaves a silent server, and stays with one that is only slow."""

import socket
from itertools import pairwise

import pytest

from tests.recipes.simulated.conftest import LOCK
from tests.recipes.simulated.program import ADDRESSES
from tests.recipes.simulated.sockets import Socket
from znoded.jute.ops import Op
from znoded.recipes import FencedLock


def hold(app, hosts, timeout_s=12):
    client = app.connect(hosts, timeout_s)
    return client, FencedLock(client, LOCK, survive_outage=True).acquire()


def assert_leaves_after(sim, max_silence_s):
    """Silence the connection at its next confirmation. The client looks at it eight times in `max_silence_s`."""
    sim.app.run_to_request(Op.SYNC)
    (silent,) = (each for each in sim.app.sockets if each.up.is_held and not each.is_closed)
    assert max_silence_s - 0.01 <= sim.until(lambda: silent.is_closed) <= max_silence_s * 9 / 8 + 0.01


@pytest.mark.parametrize(
    ("hosts", "timeout_s", "max_silence_s", "others"),
    [("a,b", 12, 2, "b"), ("a", 12, 4, "a"), ("a,b,c", 18, 3, "bc"), ("a,b", 2, 0.5, "b")],
)
def test_a_silent_server_is_left_for_one_that_answers(sim, app, hosts, timeout_s, max_silence_s, others):
    _, lease = hold(app, hosts, timeout_s)
    app.greetings.clear()
    assert_leaves_after(sim, max_silence_s)
    assert lease.wait_until_safe(0.6)
    assert app.greetings == [*((each, "ruok") for each in others), (others[0], "session"), (others[0], "conf")]
    assert app.dials[2].timeout_s == max_silence_s / 2
    assert len(app.open_sockets) == 2
    assert any(f"{ADDRESSES['a']}:2181" in each for each in sim.logged("INFO"))


def test_a_tls_socket_is_shut_down_below_its_tls_layer(sim, app, monkeypatch):
    monkeypatch.setattr(socket, "SocketType", Socket)
    hold(app, "a,b")
    app.sockets[0].shutdown = None
    assert_leaves_after(sim, 2)


def test_the_patience_follows_the_timeout_of_the_present_connection(sim, app):
    hold(app, "a,b")
    app.max_timeout_ms = 6000
    app.disconnect()
    sim.settle()
    assert_leaves_after(sim, 1)


@pytest.mark.parametrize("fault", ["stall", "cut", "hang_up_on_new_connections"])
def test_a_silent_server_is_kept_until_another_answers(sim, app, fault):
    _, lease = hold(app, "b,a")
    assert_leaves_after(sim, 2)  # that probe's answer must not count again
    lease.wait_until_safe()
    (connection,) = (each for each in app.sockets if not each.is_closed)
    app.run_to_request(Op.SYNC)
    getattr(app, fault)("b")
    sim.sleep(4)
    assert not connection.is_closed
    app.mend("b")
    assert sim.until(lambda: connection.is_closed) < 1.3


def test_a_busy_connection_stays(sim, app):
    client, _ = hold(app, "a,b")
    sim.sleep(2.9)
    app.reply_gap_s = 0.7
    for each in [client.exists_async("/") for _ in range(8)]:
        each.get()
    assert {each.host for each in app.dials} == {"a"}


def test_a_pause_of_the_process_does_not_count_as_silence(sim, app):
    client, _ = hold(app, "a,b")
    app.run_to_request(Op.SYNC)
    sim.sleep(0.6)
    app.is_paused = True
    sim.sleep(3)
    app.resume()
    with sim.takes(1.5, 0.26):
        sim.until(lambda: not client.connected)


def test_each_change_doubles_the_patience_until_a_confirmation_or_the_last_release(sim, app):
    client, lease = hold(app, "a,b,c", 6)
    assert_leaves_after(sim, 1)
    assert_leaves_after(sim, 2)
    assert lease.wait_until_safe()
    assert_leaves_after(sim, 1)
    lease.release()
    sim.sleep(2)
    FencedLock(client, LOCK).acquire()
    assert_leaves_after(sim, 1)


@pytest.mark.parametrize(("prompt_confirmations", "max_silence_s"), [(0, 3), (1, 2)])
def test_the_patience_is_twice_the_silence_before_the_last_confirmation(sim, app, prompt_confirmations, max_silence_s):
    hold(app, "a,b")
    app.run_to_request(Op.SYNC)
    sim.sleep(1.9)  # of which 1.5 s lie between two looks
    app.mend()
    sim.sleep(3 * prompt_confirmations)
    assert_leaves_after(sim, max_silence_s)


def test_the_server_that_was_left_is_skipped_once_for_each_host(sim, app):
    _, lease = hold(app, "a,b")
    assert_leaves_after(sim, 2)
    app.cut("b")
    app.dials.clear()
    assert lease.wait_until_safe()
    assert [each.host for each in app.dials[:3]] == ["b", "b", "a"]


def test_a_confirmation_ends_the_skipping(sim, app):
    _, lease = hold(app, "a,b")
    assert_leaves_after(sim, 2)
    lease.wait_until_safe()
    app.disconnect()
    sim.sleep(0.2)
    assert app.dials[-1].host == "a"


def test_servers_that_accept_and_stay_silent_get_a_twelfth_of_the_timeout_and_then_twice_that(sim, app):
    _, lease = hold(app, "a,b,c,d")
    app.stall("bc")
    app.cut("a")
    for host, max_silence_s in (("c", 1), ("d", 2)):
        assert max_silence_s <= sim.until(lambda host=host: (host, "session") in app.greetings) <= 1.2 * max_silence_s
    assert lease.wait_until_safe(0.05)
    assert_leaves_after(sim, 2)


@pytest.mark.parametrize(
    ("hosts", "timeout_s", "limits_s"),
    [("a,b", 12, [1, 1, 2, 2, 3, 3]), ("a", 6, [1, 2, 3, 3]), ("a,b,c", 3, [0.5] * 3 + [1] * 4)],
)
def test_the_time_to_connect_doubles_for_each_host_up_to_a_limit(sim, app, hosts, timeout_s, limits_s):
    def dial_limits_s(count):
        sim.server.is_paused = True
        app.cut()
        app.stall(accepts=False)
        app.dials.clear()
        sim.until(lambda: len(app.dials) == count)
        sim.server.resume()
        app.mend()
        return [each.timeout_s for each in app.dials]

    client, lease = hold(app, hosts, timeout_s)
    sim.settle()
    assert dial_limits_s(len(limits_s)) == limits_s
    assert lease.wait_until_safe()
    assert dial_limits_s(2) == limits_s[:2]
    lease.release()
    sim.until(lambda: client.connected)
    FencedLock(client, LOCK).acquire().release()
    with FencedLock(client, LOCK):
        sim.settle()
        assert dial_limits_s(2) == limits_s[:2]
    sim.until(lambda: client.connected)
    assert dial_limits_s(1) == [timeout_s], "without a lease, Kazoo decides"


def test_a_host_that_timed_out_is_not_dialled_twice_in_a_row(sim, app):
    client, _ = hold(app, "a,b", 3)
    client.randomize_hosts = True
    app.cut()
    app.stall(accepts=False)
    app.dials.clear()
    sim.until(lambda: len(app.dials) == 12)
    assert all(one.host != following.host for one, following in pairwise(app.dials))


def test_the_only_host_is_dialled_again_after_one_pause(sim, app):
    client = app.connect(connection_retry={"max_tries": -1, "delay": 0.3, "backoff": 1, "max_jitter": 0})
    FencedLock(client, LOCK).acquire()
    app.cut()
    app.stall(accepts=False)
    app.dials.clear()
    with sim.takes(0.3 + 2 + 0.3):
        sim.until(lambda: len(app.dials) == 2)
