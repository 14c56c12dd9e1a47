"""Watchers come, stall, break off and resume among random writes. Each gets exactly the lines of a model.

The limits are tiny, so that a few keys make a large revision, a full queue or a long search of the history.
"""

from __future__ import annotations

import json
from random import Random

import pytest

from tests.api.calls import delete, failures, put, send, target, write_together
from tests.api.model import Model
from znoded.api.watches import feed, hits, replay, streams
from znoded.tree.acl import digest_id
from znoded.tree.history import history

pytestmark = pytest.mark.tier("ci")


ACLS = {
    "/a/ann": {"acl": [{"scheme": "digest", "id": digest_id(b"ann:pw").decode(), "perms": ["read"]}]},
    "/a/b/host": {"acl": [{"scheme": "ip", "id": "10.0.0.7", "perms": ["read"]}]},
}
PARENTS, LEAVES = ["/a", "/a/b"], ["/a/b/c", "/a/bc", "/ab", "/z", *ACLS]
WATCHED = [{"prefix": "/"}, {"prefix": "/a"}, {"prefix": "/a"}, {"prefix": "/a/b"}, {"key": "/a"}, {"key": "/a/b/c"}]
LIMITS = [
    (feed, "TIME_SLICE_S", -1, 1e9),
    (feed, "BATCH_CHANGES", 2, 500),
    (streams, "SLICE_BYTES", 300, 100_000),
    (hits, "REVISION_BYTES", 700, 100_000),
    (hits, "SMALL_BYTES", 0, 200),
    (replay, "CHUNK_CHANGES", 2, 500),
    (replay, "SPARSE_CHANGES", 1, 16),
    (replay, "SEARCHED_BLOCKS", 1, 16),
    (replay, "CHUNK_BYTES", 300, 100_000),
    (history, "EXTRA_CHANGES", 0, 1),
    (history, "STEP_CHANGES", 1, 3),
]


class Watcher:
    def __init__(self, model, chance):
        self.model = model
        self.fields = chance.choice(WATCHED) | {"with_text": chance.random() < 0.2}
        self.accept = "text/event-stream" if chance.random() < 0.2 else "*/*"
        self.who = {"user": chance.choice(["", "ann:pw"]), "host": chance.choice(["10.0.0.7", "10.0.0.8"])}
        self.after = chance.choice([min(model.items), model.revision])
        self.connect()

    def connect(self):
        path = target("watch", self.fields | {"after": self.after})
        self.client = send(self.model.api, path, headers={"Accept": self.accept}, **self.who)

    def may_read(self, key):
        return {"/a/ann": self.who["user"], "/a/b/host": self.who["host"] == "10.0.0.7"}.get(key, True)

    def owed(self):
        return self.model.lines(self.fields, self.after, self.may_read)

    def read(self):
        owed, marker = self.owed(), "" if self.accept == "*/*" else "data: "
        for text in filter(lambda text: text.startswith(marker), self.client.text().splitlines()):
            line = json.loads(text.removeprefix(marker))
            if line["type"] == "progress":
                assert self.after <= line["revision"] < (owed[0]["revision"] if owed else self.model.revision + 1)
            else:
                assert line == owed.pop(0)
            self.after = line["revision"]

    def block(self):
        self.client.transport.block()

    def unblock(self):
        self.client.transport.unblock()

    def reconnect(self):
        self.client.drop()
        self.connect()


def write_some(model, chance):
    present, transactions, time_ms = set(model.present), [], model.wall.step()
    for _ in range(chance.randint(1, 3)):
        transactions.append([])
        for key in chance.choices(PARENTS + LEAVES, k=chance.choice([0, 1, 1, 2, 6])):
            is_deleted = key in present and key in LEAVES and chance.random() < 0.4
            (present.remove if is_deleted else present.add)(key)
            transactions[-1].append(delete(key) if is_deleted else put(key, str(chance.random()), **ACLS.get(key, {})))
    for revision, ops in zip(write_together(model.api, *transactions), transactions, strict=True):
        model.record(revision, time_ms, ops)


@pytest.mark.parametrize("seed", range(14))
def test_no_event_is_repeated_lost_reordered_or_sent_to_a_stranger(api, wall, logged, monkeypatch, seed):
    chance, model = Random(seed), Model(api, wall)
    for module, name, *values in LIMITS:
        monkeypatch.setattr(module, name, values[seed] if seed < 2 else chance.choice(values))
    api.member.tree.history.log.block_changes = chance.choice([2, 5, 1000])
    model.write(*map(put, PARENTS))
    watchers = [Watcher(model, chance) for _ in range(4)]
    for _ in range(8):
        write_some(model, chance)
        watchers.append(Watcher(model, chance))
        for action in chance.choices(["read", "block", "unblock", "reconnect"], k=3):
            chance.choice([api.turn, api.turn, api.settle])()
            getattr(chance.choice(watchers), action)()
        api.pass_time(chance.choice([0, 0.05]))
    for watcher in watchers:
        watcher.unblock()
    api.pass_time(0.2, 0.05)
    assert api.site.feed.lag == 0
    for watcher in watchers:
        watcher.read()
        assert watcher.owed() == []
    api.pass_time(2)
    assert (api.site.unread.total_bytes, failures(logged)) == (0, [])
    for watcher in watchers:
        watcher.client.drop()
        api.put("/a")
    assert (api.site.feed.paths(), failures(logged)) == ([], [])
