"""Which failures of a request are retried, at which member, and for how long."""

from itertools import pairwise

import pytest

from tests.client.testbed import PORT, SILENCE, in_turn, late, refusal, worlds
from znoded.client import ApiError, Client, Unavailable


def reset(request):
    request.wire.end(ConnectionResetError)


def hang_up(request):
    request.wire.close_at_server()
    return SILENCE


@worlds("twisted", "plain")
def test_a_read_is_retried_after_any_failure_of_the_member_and_a_write_only_if_nothing_was_done(world):
    not_done = [refusal(code) for code in ("not_leader", "stopping", "busy", "placement_unknown")]
    broken = [reset, hang_up, (502, b"<html>"), (503, {"message": "no upstream"}), (500, []), (200, b"<html>")]
    broken += [(200, b'{"key": "\xff"}')]
    for answers, of_read, of_write in [
        (not_done, ("ab", type(None)), ("ab", int)),
        (broken, ("ab", type(None)), ("a", Unavailable)),
        ([refusal("outcome_unknown")], ("ab", type(None)), ("a", ApiError)),
        ([refusal("rate_limited", 429), refusal("disk_full", 507)], ("a", ApiError), ("a", ApiError)),
    ]:
        for answer in answers:
            world.answer("*", answer, "a")
            read, write = world.start(world.new_client().get("/a")), world.start(world.new_client().put("/b", b""))
            world.run(0.08)
            assert (world.route("get"), type(read.outcome)) == of_read, answer
            assert (world.route("txn"), type(write.outcome)) == of_write, answer
            assert read.is_done
            world.log.clear()


@worlds("asyncio", "plain")
def test_a_write_passes_over_members_that_refuse_or_ignore_its_connection(world):
    world.members["a"].refuses_connections, world.members["b"].connect_s = True, 100
    world.result(world.client.put("/a", b""), 3.2)
    assert world.now_s > 3
    world.result(world.client.put("/a", b""))
    assert world.route("txn") == "cc"


def test_the_pauses_grow_to_a_second_until_the_patience_ends(world):
    world.answer("get", refusal("not_leader"))
    with pytest.raises(Unavailable, match=r"\b7 s") as caught:
        world.result(world.new_client(patience_s=7).get("/a"), 8.1)
    assert caught.value.__cause__.code == "not_leader"
    assert world.now_s >= 7
    assert world.route("get").startswith("abcabc")
    pauses_s = [later.at_s - earlier.at_s for earlier, later in pairwise(world.requests("get"))]
    for number, pause_s in enumerate(pauses_s):
        longest_s = min(0.05 * 2**number, 1)
        assert longest_s / 2 <= pause_s <= longest_s + 0.01
    assert max(pauses_s[5:]) - min(pauses_s[5:]) > 0.01, "there is no jitter"


def test_the_patience_is_30_seconds_by_default_and_can_be_none(world):
    for member in world.members.values():
        member.refuses_connections = True
    with pytest.raises(Unavailable) as caught:
        world.result(world.new_client(patience_s=0).get("/a"))
    assert isinstance(caught.value.__cause__, ConnectionRefusedError)
    assert caught.value.__cause__.args == ("a",)
    with pytest.raises(Unavailable):
        world.result(world.client.get("/a"), 31.1)
    assert world.now_s >= 30


@worlds("plain")
def test_a_member_has_15_seconds_for_the_connection_and_the_answer(world):
    world.members["a"].connect_s = 2
    world.answer("txn", late())
    with pytest.raises(Unavailable) as caught:
        world.result(world.client.put("/a", b""), 16)
    assert isinstance(caught.value.__cause__, TimeoutError)
    assert world.now_s == pytest.approx(15)


@worlds("asyncio", "plain")
@pytest.mark.parametrize("connect_s", [0.001, 100])
def test_a_time_limit_is_divided_among_the_members(world, connect_s):
    world.answer("get", SILENCE, "ab")
    world.members["a"].connect_s = world.members["b"].connect_s = connect_s
    world.result(world.client.call("get", {"key": "/"}, within_s=0.3), 0.21)
    assert world.now_s > 0.17


def test_a_time_limit_replaces_the_patience(world):
    world.answer("get", refusal("busy"))
    with pytest.raises(Unavailable):
        world.result(world.client.call("get", {}, within_s=0.6), 0.7)
    assert world.now_s >= 0.6


def test_a_full_disk_moves_the_client_only_for_a_release_or_a_close(world):
    session = world.session()
    held = world.hold(session)
    full = refusal("disk_full", 507)
    world.answer("*", in_turn(full, refusal("no_auth", 403), full, None, full))
    assert world.refused(world.client.put("/a", b"")) == "disk_full"
    assert world.refused(held.release()) == "no_auth"
    world.run(0.3)
    world.result(session.close())
    world.run(0.1)
    assert (world.route("lock/release"), world.route("session/close")) == ("aab", "bc")
    assert not world.is_open(session)


def test_clients_spread_over_the_members_and_leave_the_given_list_alone(world):
    members = [(name, PORT) for name in "ab"]
    for _ in range(40):
        world.result(Client(world.process.io, members).get("/"))
        assert members == [("a", PORT), ("b", PORT)]
        if len(set(world.route("get"))) == 2:
            return
    pytest.fail("all clients ask the same member")


def test_a_wait_for_a_lock_gets_no_new_patience_from_quick_refusals_or_after_its_time(world):
    session, client = world.session(40_000), world.new_client(patience_s=0.5)
    for answer, timeout_s, within_s, error in [(refusal("busy"), 60, 1.5, Unavailable), (SILENCE, 1, 2.1, ApiError)]:
        world.answer("lock/acquire", answer)
        with pytest.raises(error):
            world.result(client.lock(session, "/lock", timeout_s=timeout_s), within_s)
        world.run(0.1)
