"""How the recipes learn which session timeout the server has granted."""

import pytest

from tests.recipes.simulated.conftest import LOCK
from tests.recipes.simulated.program import KAZOO_THREADS
from tests.recipes.simulated.server import MAX_TIMEOUT_S, MIN_TIMEOUT_S
from tests.recipes.simulated.testbed import simulated
from znoded.jute.ops import Op
from znoded.recipes import AcquireTimeout, FencedLock, SessionTimeoutUnknown, Standing


@pytest.mark.parametrize(("allowed", "asked_with"), [("conf", ["conf"]), ("ruok", ["conf", "session"])])
def test_the_server_is_asked_once_for_each_connection(allowed, asked_with):
    with simulated(**{"words.allow": [allowed]}) as sim:
        for wanted_s, granted_s, segment_bytes in ((0.5, MIN_TIMEOUT_S, 1), (7.5, 7.5, 5), (100, MAX_TIMEOUT_S, 999)):
            program = sim.program()
            program.segment_bytes = segment_bytes
            program.cut("a")
            client = program.connect("a,b", wanted_s)
            for _ in range(2):
                with sim.takes(0), FencedLock(client, LOCK) as lease:
                    assert lease.session_timeout_s == granted_s
                    assert granted_s - 0.01 < lease.remaining_s < granted_s
            assert program.greetings == [("b", each) for each in ("session", *asked_with)]
            client.stop()
            client.close()
            assert (len(sim.server.tree.sessions), program.open_sockets) == (0, [])


def test_every_further_connection_has_the_clients_tls_settings(sim, app):
    files = {name: f"my {name}" for name in ("ca", "certfile", "keyfile", "keyfile_password")}
    for verify_certs, check_hostname in ((True, False), (False, True)):
        settings = {"use_ssl": True, "verify_certs": verify_certs, "check_hostname": check_hostname, **files}
        app.dials.clear()
        with FencedLock(app.connect("a,b", **settings), LOCK):
            assert [each.timeout_s for each in app.dials] == [12, 12]
            app.run_to_request(Op.SYNC)
            sim.sleep(3)
        assert {each.host for each in app.dials} == {"a", "b"}
        assert [each.options for each in app.dials] == [{"hostname": each.host, **settings} for each in app.dials]


def test_a_new_connections_timeout_replaces_the_old_one(sim, app, client):
    old = FencedLock(client, LOCK).acquire()
    for timeout_s in (4, 8):
        app.max_timeout_ms = 1000 * timeout_s
        app.disconnect()
        sim.settle()
        assert old.wait_until_safe()
        with sim.takes(timeout_s / 4):
            app.run_to_request(Op.SYNC)
        app.mend()
        with FencedLock(client, "/new") as new:
            for each in (old, new):
                assert (each.session_timeout_s, each.remaining_s) == pytest.approx((timeout_s, timeout_s), abs=0.05)


@pytest.mark.parametrize("is_held", [False, True], ids=["acquire", "confirmation"])
def test_a_reconnect_between_any_two_events_leaves_no_lease_with_the_old_timeout(sim, app, other, is_held):
    """The threads of the recipes starve from that moment until the client has its new connection."""
    client = app.connect()
    for skipped in range(10):
        app.max_timeout_ms = None
        thread = app.spawn(FencedLock(client, LOCK).acquire)
        if is_held:
            thread.result()
        app.disconnect()
        if is_held:
            sim.settle()
            sim.until(lambda: client.connected)
            sim.until(lambda: len(app.open_sockets) == 3)
            sim.until(lambda: len(app.open_sockets) == 2)
        else:
            app.run_to_reply(Op.GET_CHILDREN)
            sim.settle()
            app.mend()
        for _ in range(skipped):
            sim.world.next()
        with app.starving(app.threads[KAZOO_THREADS:]):
            app.max_timeout_ms = 4000
            app.disconnect()
            sim.sleep(0.2)
        with thread.result() as lease:
            assert lease.wait_until_safe(0.05)
            assert lease.session_timeout_s == 4


def test_no_lock_is_given_or_waited_for_while_the_server_does_not_tell(sim, app, client, other):
    app.hang_up_on_new_connections()
    with FencedLock(other, LOCK), sim.takes(1.5), pytest.raises(SessionTimeoutUnknown):
        FencedLock(client, LOCK).acquire()
    assert sim.children(LOCK) == []
    thread = sim.start(FencedLock(client, LOCK).acquire)
    app.mend()
    with sim.takes(0.5, 0.1):
        assert thread.result().session_timeout_s == 12
    sim.sleep(1.1)
    assert app.greetings[-2:] == [("a", "session"), ("a", "conf")]


def test_no_lease_is_confirmed_while_the_server_does_not_tell(sim, app, client):
    lease = FencedLock(client, LOCK).acquire()
    app.disconnect()
    sim.settle()
    sim.until(lambda: client.connected)
    app.hang_up_on_new_connections()
    sim.sleep(2)
    assert (lease.standing, len(sim.logged("WARNING"))) == (Standing.JEOPARDY, 1)
    app.mend()
    assert lease.wait_until_safe(0.6)


@pytest.mark.parametrize("starved_s", [0, 0.1])
def test_a_silent_question_delays_neither_a_timeout_nor_the_next_connection(sim, app, other, starved_s):
    client = app.connect("a,b")
    app.stall("a")
    app.sockets[0].up.release()
    app.sockets[0].down.release()
    with sim.takes(0.3), pytest.raises(AcquireTimeout):
        FencedLock(client, LOCK).acquire(0.3)
    thread = sim.start(FencedLock(client, LOCK).acquire)
    with app.starving(app.threads[KAZOO_THREADS:]):
        app.sockets[0].reset()
        sim.sleep(starved_s)
    with sim.takes(0):
        assert thread.result().standing is Standing.SAFE


def test_an_outage_is_not_taken_for_a_server_that_does_not_tell(sim, app, client):
    thread = app.spawn(FencedLock(client, LOCK).acquire)
    app.run_to_reply(Op.GET_CHILDREN)
    with app.starving([thread]):
        app.mend()
        sim.settle()
        app.cut()
        sim.settle()
    sim.sleep(3)
    app.mend()
    assert thread.result().standing is Standing.SAFE
