"""GET /locks/history and `locks_of`, on a tree without a server, against a model that watches the locks change."""

import base64
import random
from dataclasses import dataclass
from itertools import count
from types import SimpleNamespace
from urllib.parse import urlencode

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from tests.admin.harness import SUPER, Admin
from tests.tree.past import kept, store
from tests.tree.world import EPHEMERAL, EPHEMERAL_SEQUENTIAL, OPEN, create, delete, only
from znoded.admin.routes import holder_search
from znoded.admin.routes.lock_history import LockHistory
from znoded.admin.routes.session_locks import locks_of
from znoded.api.reads import Reads
from znoded.common.feature_level import CURRENT
from znoded.common.lock_queue import HOLDS, WAITS, name_prefixes
from znoded.tree.acl import digest_id
from znoded.tree.history.history import Compacted
from znoded.tree.history.log import HistoryLog

ANN = (b"digest", digest_id(b"ann:pw"))
PRIVATE = only(*ANN)
LOCKS = b"/app/plain", b"/app/plain/nested", b"/app/delayed", b"/app/wraps"
KAZOO, CURATOR, MAX_LEASES = b"/app/kazoo", b"/app/curator", 2


@pytest.fixture
def tree():
    tree, root, checkpoint = kept()
    tree.root, tree.checkpoint, tree.raw.level = root, checkpoint, CURRENT
    tree.raw.history.log.block_changes, tree.raw.history.log.segment_bytes = 8, 8000
    tree.ann, tree.bob, clock = tree.session(1, ANN), tree.session(2), Clock()
    tree.reads = Reads(tree.raw, SimpleNamespace(serving=True, rejects_clients=False), None, clock)
    tree.between_turns = lambda: None

    def settle():
        while due := [call for call in clock.calls if call.getTime() <= clock.seconds()]:
            for call in (each for each in due if each.active()):
                clock.calls.remove(call)
                call.called = 1
                call.func(*call.args, **call.kw)
            tree.between_turns()

    tree.settle, tree.admin = settle, Admin(LockHistory(tree.reads), clock=clock, settle=settle)
    tree.root.create(b"/app")
    tree.root.create(b"/app/l")
    return tree


def page(tree, path="/app", user=SUPER, **query):
    status, answer = tree.admin.json(f"/locks/history?{urlencode({'path': path, **query})}", user=user)
    assert status == 200, answer
    return answer


def listed(tree, path="/app", user=SUPER, **query):
    found = []
    while True:
        answer = page(tree, path, user, **query)
        found += answer["holders"]
        if answer["next_before"] is None:
            return found
        query["before"] = answer["next_before"]


def names(rows):
    return [base64.b64decode(row["value_base64"]).decode() for row in rows]


def states(tree, paths, revision):
    results = []
    Deferred.fromCoroutine(locks_of(tree.reads, paths, revision)).addBoth(results.append)
    tree.settle()
    return results[0] if isinstance(results[0], dict) else results[0].raiseException()


def contend(client, name, lock=b"/app/l", acl=OPEN):
    return client.create(lock + b"/x__lock__", name.encode(), EPHEMERAL_SEQUENTIAL, acl)


def hand_over(client, times, lock=b"/app/l"):
    for number in range(times):
        client.delete(contend(client, f"job-{number}", lock))


@dataclass(eq=False)
class Entry:
    """A contender of the model. `paths` are its znodes, of which the first stands for it."""

    lock: bytes
    client: object
    paths: list
    token: int
    is_shared: bool = False
    #: A lock-delay, or what is left of a contender whose first znode is gone.
    is_leftover: bool = False
    granted: int | None = None
    #: A semaphore's znode in its inner lock.
    gate: bytes | None = None


class Model:
    """Makes random changes. It keeps a list of contenders for each lock, and notes who comes to hold it."""

    def __init__(self, tree, seed):
        self.tree, self.random = tree, random.Random(seed)
        self.queues = {lock: [] for lock in (*LOCKS, KAZOO, CURATOR)}
        self.clients, self.next_id = [], 10
        self.ended, self.snapshots = [], {}
        folders = *LOCKS, KAZOO, KAZOO + b"-__lock__", CURATOR, CURATOR + b"/locks", CURATOR + b"/leases"
        for path in *folders, b"/zookeeper/lock_delay", b"/zookeeper/lock_delay/app":
            tree.root.create(path)
        tree.root.create(b"/zookeeper/lock_delay/app/delayed", b"5000")
        tree.root.create(b"/app/plain/persistent__lock__0000000000")
        #: As ZooKeeper and earlier releases gave them. This one refuses a create once the counter is used up.
        self.wrapping = (b"%010d" % ((number + 2**31) % 2**32 - 2**31) for number in count(2**31 - 10))

    def step(self):
        while len(self.clients) < 4:
            self.next_id += 1
            self.clients.append(self.tree.session(self.next_id, (b"sasl", b"user%d" % self.next_id)))
        steps = (
            [self.join] * 8 + [self.leave] * 7 + [self.end_session, self.flash, self.recreate, self.lease, self.lease]
        )
        self.random.choice(steps)(self.random.choice(list(self.queues)), self.random.choice(self.clients))
        waiter = next((each for each in self.queues[CURATOR] if each.gate), None)
        if (
            waiter
            and not waiter.paths
            and any(each.paths and each.client is waiter.client for each in self.queues[CURATOR])
        ):
            self.observe(is_recorded=False)
            self.lease(CURATOR, None)  # until then, the znodes do not show which of its threads has the last lease
        self.observe()
        if self.random.random() < 0.05:
            store(self.tree, self.tree.checkpoint)

    def observe(self, is_recorded=True):
        revision = self.tree.raw.zxid
        for lock in LOCKS:
            for index, entry in enumerate(self.queues[lock]):
                if not entry.is_leftover and all(
                    entry.is_shared and each.is_shared for each in self.queues[lock][:index]
                ):
                    entry.granted = entry.granted or revision
        if not is_recorded:
            return
        entries = (each for queue in self.queues.values() for each in queue if not each.is_leftover)
        self.snapshots[revision] = (
            {(each.gate or each.paths[0]): (each.lock, HOLDS if each.granted else WAITS) for each in entries},
            [path for session in self.tree.raw.sessions.values() for path in session.ephemerals or ()],
        )

    def join(self, lock, client):
        is_shared, own_id = self.random.random() < 0.4, f"{self.random.getrandbits(128):032x}"
        if lock in LOCKS:
            kinds = [f"{own_id}__rlock__"], [f"_c_{own_id}-__READ__"], name_prefixes(own_id, True)
            if not is_shared:
                kinds = [f"{own_id}__lock__"], [f"_c_{own_id}-lock-"], name_prefixes(own_id, False)
            prefixes = [lock + b"/" + each.encode() for each in self.random.choice(kinds)]
            ops = [create(each, b"", EPHEMERAL_SEQUENTIAL) for each in prefixes]
            if lock == b"/app/wraps":
                ops = [create(each + next(self.wrapping), b"", EPHEMERAL) for each in prefixes]
            paths = [result.path for _, result in client.multi(*ops)]
            self.queues[lock].append(Entry(lock, client, paths, self.tree.raw.zxid, is_shared))
        else:
            name = f"-__lock__/{own_id}__lock__" if lock == KAZOO else f"/locks/_c_{own_id}-----lock-"
            gate = client.create(lock + name.encode(), b"", EPHEMERAL_SEQUENTIAL)
            self.queues[lock].append(Entry(lock, client, [], 0, gate=gate))

    def lease(self, lock, _client):
        """Let a semaphore's first waiter take its next step."""
        lock, own_id = (
            self.random.choice([KAZOO, CURATOR]) if lock in LOCKS else lock,
            b"%032x" % self.random.getrandbits(128),
        )
        first = next((each for each in self.queues[lock] if each.gate), None)
        is_free = sum(bool(each.granted) for each in self.queues[lock]) < MAX_LEASES
        if first and lock == KAZOO and is_free:
            first.paths = [lock + b"/" + own_id]
            first.client.multi(create(first.paths[0], b"", EPHEMERAL), delete(first.gate))
            first.token = first.granted = self.tree.raw.zxid
            first.gate = None
        elif first and lock == CURATOR and not first.paths:
            first.paths = [first.client.create(lock + b"/leases/_c_%s-----lease-" % own_id, b"", EPHEMERAL_SEQUENTIAL)]
            first.token = self.tree.raw.zxid
        elif first and lock == CURATOR and is_free:
            first.client.delete(first.gate)
            first.granted, first.gate = self.tree.raw.zxid, None

    def leave(self, lock, other):
        if not (queue := self.queues[lock]):
            return
        entry = self.random.choice([queue[0], self.random.choice(queue)])
        client = other if entry.is_leftover or self.random.random() < 0.2 else entry.client
        if len(entry.paths) > 1 and client is not entry.client and not entry.is_leftover:
            assert client.delete(entry.paths.pop(0)) == 0
            entry.is_leftover = True
        else:
            client.multi(*map(delete, filter(None, [*entry.paths, entry.gate])))
            queue.remove(entry)
        self.note_end(entry, "released" if client is entry.client else "deleted")

    def end_session(self, _lock, client):
        self.clients.remove(client)
        assert (self.tree.expire(client) if self.random.random() < 0.7 else client.close()) == 0
        for queue in self.queues.values():
            for entry in [each for each in queue if each.client is client]:
                renamed = (b"/kept-".join(path.rsplit(b"/", 1)) for path in entry.paths)
                entry.paths, entry.is_leftover = [path for path in renamed if path in self.tree.raw.nodes], True
                self.note_end(entry, "session_ended")
                entry.client = None
                if not entry.paths:
                    queue.remove(entry)

    def flash(self, _lock, client):
        """Create and delete a contender in one transaction."""
        path = self.random.choice(LOCKS) + b"/flash__lock__0000000000"
        client.multi(create(path, b"", EPHEMERAL), delete(path))

    def recreate(self, _lock, client):
        """Delete a lock with all its contenders, and make it again, so that its numbers start anew."""
        lock = b"/app/plain/nested"
        client.multi(*(delete(path) for each in self.queues[lock] for path in each.paths), delete(lock), create(lock))
        for entry in self.queues[lock]:
            self.note_end(entry, "released" if entry.client is client else "deleted")
        self.queues[lock] = []

    def note_end(self, entry, outcome):
        if entry.granted:
            self.ended.append(self.row(entry, self.tree.raw.zxid, outcome))
        entry.granted = None

    def row(self, entry, end, outcome):
        return entry.lock.decode(), entry.token, entry.granted, end, outcome, [f"sasl:user{entry.client.id}"]

    def rows(self):
        present = [self.row(each, None, "holds") for queue in self.queues.values() for each in queue if each.granted]
        return sorted(present + self.ended, key=lambda row: (-(row[3] or 1 << 62), -row[1]))


def facts(rows):
    keys = "path", "token", "from_revision", "to_revision", "outcome", "logins"
    return [tuple(map(row.get, keys)) for row in rows]


@pytest.mark.tier("units")
@pytest.mark.tier("ci", only=["0", "1", "2"])
@pytest.mark.parametrize("seed", range(12))
def test_the_rows_are_those_of_a_model(tree, seed):
    model = Model(tree, seed)
    for _ in range(400):
        model.step()
    expected, choose = model.rows(), model.random.choice
    assert facts(listed(tree, limit=choose([1, 3, 1000]))) == expected
    for lock in map(bytes.decode, model.queues):
        assert facts(listed(tree, lock, exact="true", limit=5)) == [row for row in expected if row[0] == lock]
    after = choose(list(model.snapshots))
    assert facts(listed(tree, after=after, limit=7)) == [row for row in expected if not row[3] or row[3] > after]
    for revision in model.random.sample(list(model.snapshots), 10):
        wanted, paths = model.snapshots[revision]
        assert states(tree, paths, revision) == wanted, revision

    oldest = tree.raw.history.log.oldest = choose(list(model.snapshots))
    later = [row for row in expected if not row[3] or row[3] > oldest]
    cut = [(lock, token, start if start > oldest else None, *rest) for lock, token, start, *rest in later]
    assert [row[:5] for row in facts(listed(tree, limit=choose([2, 1000])))] == [row[:5] for row in cut]


@pytest.mark.parametrize("seed", range(3))
def test_writes_and_checkpoints_during_a_search_change_nothing(tree, seed, monkeypatch):
    monkeypatch.setattr("znoded.admin.routes.past_locks.STEP_WORK", 100)
    model = Model(tree, seed)
    for _ in range(200):
        model.step()
    before, expected = tree.raw.zxid + 1, facts(row for row in listed(tree) if row["to_revision"])
    tree.between_turns = model.step
    assert facts(listed(tree, before=before, limit=1000)) == expected
    assert tree.raw.zxid > before + 20


def test_a_row_has_the_times_of_the_grant_and_the_end_and_names_who_deleted_it(tree):
    first = contend(tree.bob, "first")
    second, queued_ms = contend(tree.ann, "second"), tree.now_ms
    tree.now_ms += 5000
    tree.bob.delete(first)
    from_ms, tree.now_ms = tree.now_ms, tree.now_ms + 7000
    tree.bob.delete(second)
    row = page(tree)["holders"][0]
    assert (row["queued_ms"], row["from_ms"], row["to_ms"]) == (queued_ms, from_ms, tree.now_ms)
    assert (row["logins"], row["address"], row["session"]) == (["digest:ann"], "127.0.0.1", "0x1")
    assert (row["outcome"], row["end"]["session"], row["name"]) == ("deleted", "0x2", "x__lock__0000000001")
    public = page(tree, user="")["holders"][0]
    assert public == {key: row[key] for key in row.keys() - {"logins", "address"}} | {"end": {"cause": "client"}}


def test_a_holder_from_before_the_history_has_the_login_only_of_its_own_deletion(tree):
    tree.root.create(b"/app/m")
    own, other = contend(tree.ann, "own"), contend(tree.ann, "other", b"/app/m")
    tree.raw.history.log.drop_all(revision := tree.raw.zxid)
    tree.ann.delete(own)
    tree.bob.delete(other)
    assert [(row["from_ms"], row["logins"]) for row in listed(tree)] == [(None, []), (None, ["digest:ann"])]
    with pytest.raises(Compacted):
        states(tree, [own], revision - 1)


def test_a_holder_is_hidden_by_its_own_acl_and_by_that_of_a_parent_then_or_since(tree):
    tree.ann.create(b"/app/private", acl=PRIVATE)
    tree.ann.create(b"/app/closed")
    for name, lock, acl in ("a", b"/app/l", PRIVATE), ("b", b"/app/private", OPEN), ("c", b"/app/closed", OPEN):
        tree.ann.delete(contend(tree.ann, name, lock, acl))
    tree.ann.delete(contend(tree.ann, "open"))
    tree.ann.delete(b"/app/private")
    tree.ann.set_acl(b"/app/closed", PRIVATE)
    contend(tree.ann, "present", acl=PRIVATE)
    seen = {
        user: (names((answer := page(tree, user=user))["holders"]), answer["has_hidden"]) for user in ("", "ann:pw")
    }
    assert seen == {"": (["open"], True), "ann:pw": (["present", "open", "c", "b", "a"], False)}
    assert page(tree, "/app/private", user="")["holders"] == []


def test_the_latest_rows_cost_the_same_however_long_the_history_is(tree, monkeypatch):
    read, block = [], HistoryLog.block
    monkeypatch.setattr(HistoryLog, "block", lambda log, key: read.append(key) or block(log, key))
    counts, _ = [], contend(tree.ann, "old", tree.ann.create(b"/app/old"))
    for _ in range(2):
        hand_over(tree.bob, 1000)
        store(tree, tree.checkpoint)
        read.clear()
        assert names(page(tree, limit=3)["holders"]) == ["old", "job-999", "job-998"]
        counts.append(len(read))
    assert max(counts) <= 8


def test_a_long_search_pauses_and_ends_its_pages(tree, monkeypatch):
    monkeypatch.setattr(holder_search, "PAGE_BLOCKS", 100)
    hand_over(tree.ann, 1)
    contend(tree.ann, "holder")
    hand_over(tree.bob, 1000)
    turns = []
    tree.between_turns = lambda: turns.append(1)
    assert (names((first := page(tree))["holders"]), first["next_before"] is None) == (["holder"], False)
    assert len(turns) > 10
    assert names(listed(tree)) == ["holder", "job-0"]


@pytest.mark.parametrize("limit", ["MAX_HOLDS", "MAX_LOCKS", "MAX_BYTES"])
def test_too_many_holders_of_one_revision_are_reported_as_left_out(tree, monkeypatch, limit):
    monkeypatch.setattr(holder_search, limit, 3)
    for number in range(6):
        contend(tree.bob, "job", tree.bob.create(b"/app/shard-%d" % number))
    for _ in "present", "past":
        answer = page(tree)
        assert (0 < len(answer["holders"]) < 6, answer["has_omitted"]) == (True, True)
        tree.bob.close()


def test_what_only_looks_like_a_lease_or_a_contender_is_no_holder(tree):
    paths = [
        tree.bob.create(b"/app/l/" + b"a" * 32, b"", EPHEMERAL),
        tree.bob.create(b"/app/l/member-", b"", EPHEMERAL_SEQUENTIAL),
    ]
    assert (listed(tree), states(tree, paths, tree.raw.zxid)) == ([], {})
    tree.bob.close()
    assert listed(tree) == []


def test_a_mutex_of_curator_that_is_named_locks_is_a_semaphore_only_beside_leases(tree):
    tree.bob.create(b"/app/locks")
    path = tree.bob.create(b"/app/locks/_c_%s-lock-" % (b"a" * 36), b"mutex", EPHEMERAL_SEQUENTIAL)
    assert states(tree, [path], tree.raw.zxid) == {path: (b"/app/locks", HOLDS)}
    revision = tree.raw.zxid
    tree.bob.create(b"/app/leases")
    lease = tree.bob.create(b"/app/leases/_c_%s-lease-" % (b"a" * 36), b"lease", EPHEMERAL_SEQUENTIAL)
    assert states(tree, [path, lease], revision) == {path: (b"/app/locks", HOLDS)}
    assert states(tree, [path, lease], tree.raw.zxid) == {path: (b"/app", WAITS)}
    tree.bob.delete(path)
    assert states(tree, [lease], tree.raw.zxid) == {lease: (b"/app", HOLDS)}
    for asked in "/app", "/app/locks", "/app/leases":
        assert [(row["path"], row["from_revision"]) for row in listed(tree, asked)] == [("/app", tree.raw.zxid)]
