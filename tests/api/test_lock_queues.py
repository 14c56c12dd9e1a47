"""Queues that are kept and brought up to date give the answers of a plain list, and cost little."""

from __future__ import annotations

from itertools import takewhile
from random import Random
from types import SimpleNamespace

import pytest

from tests.api.calls import delete, failures, put, send, start, unreadable, write
from tests.api.harness import b64
from tests.api.streams import leaders
from znoded.api import reads
from znoded.api.locks import lock_operations, locks, queues
from znoded.tree.history.history import History
from znoded.tree.moves.state import Placement


class Lock:
    """The lock /l, and a list of its contenders."""

    def __init__(self, api, chance):
        self.api, self.chance, self.queue = api, chance, []
        self.sessions = [api.session(40_000) for _ in range(2)]
        self.observer, self.leader = start(api, "election/observe?election=/l"), None

    def acquire(self):
        own = {"lock": "/l", "session": self.chance.choice(self.sessions)}
        fields = own | {"contender": self.chance.randbytes(16).hex(), "shared": self.chance.random() < 0.6}
        token = self.api.member.tree.zxid + 1
        client = start(self.api, "lock/acquire", fields)
        self.queue.append(SimpleNamespace(own=own, fields=fields, token=token, client=client))

    def retry(self):
        each = self.chance.choice(self.queue)
        each.client = start(self.api, "lock/acquire", each.fields)

    def release(self):
        each = self.queue.pop(self.chance.choice([0, self.chance.randrange(len(self.queue))]))
        which = self.chance.choice([{"token": each.token}, {"contender": each.fields["contender"]}])
        (stranger,) = set(self.sessions) - {each.own["session"]}
        assert not self.api.done("lock/release", each.own | which | {"session": stranger})["released"]
        assert self.api.done("lock/release", each.own | which)["released"]

    def disturb(self):
        write(self.api, *(put(f"{top}/x-", op="create", sequential=True, parents=True) for top in ("/l/sub", "/m")))

    def check(self):
        tokens = [each.token for each in self.queue]
        readers = [each.token for each in takewhile(lambda each: each.fields["shared"], self.queue)]
        holders = readers or tokens[:1]
        waiters, token = tokens[len(holders) :], self.chance.choice(tokens)
        assert [each.token for each in self.queue if each.client.is_answered] == holders
        assert all(b'"token": %d,' % each.token in each.client.transport.value() for each in self.queue[: len(holders)])
        fence = self.api.done(f"fence/check?lock=/l&token={token}")
        assert (fence["valid"], fence["holder"], fence["shared"]) == (token in holders, tokens[0], bool(readers))
        info = self.api.done("lock/info?lock=/l")
        assert (info["holder"]["token"], info["holding"], info["waiting"]) == (tokens[0], len(holders), len(waiters))
        assert [[each["token"] for each in info[name]] for name in ("readers", "waiters")] == [readers[:2], waiters[:2]]
        for line in self.observer.lines():
            self.leader = line["leader"]
        assert self.leader["token"] == tokens[0]


@pytest.mark.tier("ci")
@pytest.mark.parametrize(("short", "narrow", "changes"), [(32, 1000, 500), (1, 1000, 500), (1, 4, 2), (0, 0, 1)])
def test_every_view_of_a_lock_follows_its_queue(api, logged, monkeypatch, short, narrow, changes):
    for name, value in {"MAX_UNCACHED": short, "MAX_SCAN_AT_ONCE": narrow, "BATCH_CHANGES": changes}.items():
        monkeypatch.setattr(queues, name, value)
    monkeypatch.setattr(locks, "MAX_UNCACHED", short)
    monkeypatch.setattr(reads, "SLICE", 2)
    monkeypatch.setattr(lock_operations, "MAX_LISTED", 2)
    lock = Lock(api, chance := Random(short + narrow))
    for _ in range(30):
        chance.choice([lock.acquire] + [lock.release, lock.release, lock.retry, lock.disturb] * (len(lock.queue) > 5))()
        lock.check()
    assert failures(logged) == []


def key(number, lock="/l"):
    return f"{lock}/{number:010}"


def join(api, *ops):
    """Make these puts ephemeral, in the one session of a test, and return their revision."""
    if not hasattr(api, "contenders_session"):
        api.contenders_session = api.session(40_000)
    ops = [op | {"ephemeral": True} if op["op"] == "put" else op for op in ops]
    return api.done("txn", {"session": api.contenders_session, "then": ops})["revision"]


def fill(api, count, lock="/l"):
    return join(api, *(put(key(number, lock), str(number), parents=True) for number in range(count)))


@pytest.fixture
def parsed(api, monkeypatch):
    """Returns how many names a look at a lock parses. A queue of 3 is kept, and one of 6 is wide."""
    for name, value in {
        "MAX_UNCACHED": 2,
        "MAX_SCAN_AT_ONCE": 5,
        "MAX_QUEUES": 3,
        "MAX_LONG_QUEUES": 2,
        "BATCH_CHANGES": 2,
    }.items():
        monkeypatch.setattr(queues, name, value)
    paths, parse = [], queues.parse
    monkeypatch.setattr(queues, "parse", lambda path, token: paths.append(path) or parse(path, token))

    def look(lock="/l", call="lock/info?"):
        paths.clear()
        api.done(f"{call}lock={lock}")
        return len(paths)

    return look


def test_the_queues_that_were_used_last_are_kept(api, parsed):
    for name, count in {"s": 2, "a": 3, "b": 5, "c": 5, "d": 5, "x": 6, "y": 6, "z": 6}.items():
        fill(api, count, f"/{name}")
    assert [parsed(f"/{name}") for name in "abcssadacb"] == [3, 5, 5, 2, 2, 0, 5, 0, 0, 5]
    assert [parsed(f"/{name}") for name in "xybxzxby"] == [6, 6, 0, 0, 6, 0, 0, 6]
    api.member.state.invalidate_reads()
    assert [parsed("/y"), parsed("/y")] == [6, 0]


def test_a_kept_queue_reads_the_history_unless_a_new_look_is_less_work(api, parsed):
    fill(api, 6)
    parsed()
    for number, others, count in ((6, 0, 1), (7, 7, 1), (8, 9, 9)):
        for _ in range(others):
            api.put("/other")
        join(api, put(key(number)))
        assert not others or parsed(call="fence/check?token=1&") == 0, "the holder is still there"
        assert parsed() == count


def test_only_a_wide_queue_takes_turns_and_its_readers_share_one_look(api, parsed):
    for lock, count in (("/narrow", 5), ("/l", 6)):
        fill(api, count, lock)
        assert send(api, f"lock/info?lock={lock}").is_answered == (count == 5)
    assert parsed() == 6


def test_a_holder_that_was_deleted_and_created_again_has_a_new_token(api, parsed):
    first = fill(api, 9)
    parsed()
    for op in (put("/other"), put("/other"), delete(key(0)), put(key(0))):
        second = join(api, op)
    fence = api.done(f"fence/check?lock=/l&token={first}")
    assert (fence["valid"], fence["holder"]) == (False, second)


def test_a_lock_that_is_deleted_during_a_look_has_no_holder(api, parsed):
    fill(api, 6)
    client = send(api, "lock/info?lock=/l")
    send(api, "delete", {"key": "/l", "recursive": True})
    api.turn()
    api.commit()
    api.settle()
    assert client.answer()[1]["holder"] is None


def test_an_observer_of_a_wide_election_hears_of_each_leader_once_it_is_known(api, parsed, monkeypatch):
    fill(api, 12)
    observer, changes = start(api, "election/observe?election=/l"), History.changes
    for number in range(3):
        assert leaders(observer) == [b64(b"%d" % number)]
        for _ in range(3):
            api.put("/other")
        with monkeypatch.context() as patch:
            if number:
                last = api.member.tree.zxid
                patch.setattr(History, "changes", lambda *a, last=last: (unreadable if a[1] < last else changes)(*a))
            revision = write(api, delete(key(number)))
            assert observer.is_answered == (not number)
        api.pass_time(0.1)
    assert [(line["revision"], line["leader"]["key"]) for line in observer.lines()] == [(revision, key(3))]


def test_info_lists_the_contenders_that_fit_and_always_the_holder(api, monkeypatch):
    fill(api, 6)
    contender_bytes = len(key(0)) + 4 + 1 + 68
    for limit_bytes, count in ((4 * contender_bytes, 3), (4 * contender_bytes - 1, 2), (1, 0)):
        monkeypatch.setattr(lock_operations, "MAX_LISTED_BYTES", limit_bytes)
        info = api.done("lock/info?lock=/l")
        assert (info["holder"]["key"], len(info["waiters"]), info["waiting"]) == (key(0), count, 5)


def test_a_kept_queue_that_is_a_little_behind_answers_at_once(api, parsed):
    fill(api, 8)
    for behind in (1, 2, 3):
        parsed()
        for number in range(behind):
            join(api, put(key(10 * behind + number)))
        assert (api.site.locks.queues.now(b"/l") is not None) == (behind < 3)


def test_a_kept_queue_does_not_trust_the_history_across_a_move(api, parsed):
    fill(api, 6)
    parsed()
    api.member.tree.moves.put(b"l", Placement(history_zxid=join(api, put(key(6)))))
    assert parsed() == 7
    join(api, put(key(7)))
    assert parsed() == 1


def test_a_contender_that_has_left_is_not_found_by_token_or_name(api, parsed):
    token = fill(api, 4)
    assert len(api.site.locks.queues.now(b"/l").find(token)) == 4
    join(api, delete(key(1)), put("/l/name-0000000009"))
    queue = api.site.locks.queues.now(b"/l")
    assert queue.find(token) == [key(number).encode() for number in (0, 2, 3)]
    assert (queue.find(b"name"), queue.find(b"0000000001")) == ([b"/l/name-0000000009"], [])
