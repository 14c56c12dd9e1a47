"""Exceeded quotas and sequence counters near their end are in the log and in the metrics."""

import pytest
from twisted.logger import capturedLogs, formatEvent

from tests.server.harness import ServerHarness, create, set_data
from znoded.common.metrics.metric import monitor_values
from znoded.jute.errors import ErrorCode
from znoded.server.monitors import tree as tree_monitor
from znoded.server.monitors.tree import REPEAT_MS, SEQUENCE_WARNING, TreeMonitor
from znoded.status.prometheus import ZooKeeperCollector
from znoded.tree.tables import take_everything

HARD = b"count=-1,bytes=-1=;byteHardLimit=4;countHardLimit=2"


class Scene:
    def __init__(self):
        self.server = ServerHarness()
        self.client, self.tree, self.now_ms = self.server.client(), self.server.member.tree, 0
        self.monitor = TreeMonitor(self.tree, lambda: self.now_ms)

    def send(self, frame):
        self.client.send(frame)
        self.server.replica.commit()
        return self.client.replies()[-1][1]

    def create(self, path, data=b""):
        return self.send(create(1, path, data))

    def quota(self, path, limits):
        for each in (path, b"/zookeeper/quota" + path):
            self.create(each)
        self.create(b"/zookeeper/quota" + path + b"/zookeeper_limits", limits)
        self.create(b"/zookeeper/quota" + path + b"/zookeeper_stats")

    def warnings(self):
        with capturedLogs() as events:
            self.monitor.check()
        return [formatEvent(event) for event in events]

    def values(self):
        return monitor_values(self.monitor.metrics())


@pytest.fixture
def scene():
    return Scene()


@pytest.mark.parametrize(
    ("limits", "warning"),
    [(b"count=2,bytes=-1", "count=3, soft limit 2"), (b"count=-1,bytes=2", "bytes=4, soft limit 2")],
)
def test_a_soft_quota_warns_above_its_limit_and_again_only_later(scene, limits, warning):
    scene.quota(b"/q", limits)
    scene.create(b"/q/a", b"12")
    assert (scene.warnings(), scene.values()["quotas_exceeded"]) == ([], 0)
    assert scene.create(b"/q/b", b"12") == ErrorCode.OK
    assert (scene.warnings(), scene.warnings()) == ([f"Quota exceeded: /q {warning}"], [])
    scene.now_ms += REPEAT_MS
    assert (len(scene.warnings()), scene.values()["quotas_exceeded"]) == (1, 1)


def test_the_running_server_warns_by_itself_and_exports_zookeeper_s_names(scene):
    scene.quota(b"/q", b"count=1,bytes=-1")
    scene.quota(b"/q/inner", HARD)
    scene.create(b"/q/a", b"123")
    with capturedLogs() as events:
        scene.server.clock.advance(1)
    assert "Quota exceeded: /q count=3, soft limit 1" in map(formatEvent, events)
    mntr = scene.server.member.words.render(b"mntr").decode()
    for name, value in {"count_limit": 3, "bytes_limit": 4, "count_usage": 4, "bytes_usage": 3}.items():
        assert f"zk_q_quota_{name}_per_namespace\t{value}\n" in mntr
    scene.quota(b"/r", HARD)
    families = ZooKeeperCollector(scene.server.member.words.server.metrics, float).collect()
    (family,) = (each for each in families if each.name == "quota_count_limit_per_namespace")
    assert [(each.labels, each.value) for each in family.samples] == [({"key": "q"}, 3), ({"key": "r"}, 2)]


def test_each_write_that_a_hard_quota_refuses_counts_once(scene):
    scene.quota(b"/q", HARD)
    assert scene.create(b"/q/a") == ErrorCode.OK
    assert scene.create(b"/q/b") == scene.send(set_data(1, b"/q/a", b"12345")) == ErrorCode.QUOTA_EXCEEDED
    assert (scene.values()["q_quota_exceeded_error_per_namespace"], scene.warnings()) == (2, [])


def test_many_quotas_take_several_looks_and_the_exceeded_ones_keep_their_series(scene, monkeypatch):
    monkeypatch.setattr(tree_monitor, "QUOTAS_PER_CHECK", 2)
    monkeypatch.setattr(tree_monitor, "MAX_NAMESPACES", 1)
    for path, limits in {b"/z": b"count=0", b"/a": b"nonsense", b"/b": b"count=0" + b"," * 300}.items():
        scene.quota(path, limits)
    assert (scene.warnings(), len(scene.warnings())) == ([], 1)
    assert [name for name in scene.values() if "count_usage" in name] == ["z_quota_count_usage_per_namespace"]


@pytest.mark.parametrize(
    ("count", "state"),
    [(SEQUENCE_WARNING - 1, ""), (SEQUENCE_WARNING, "is at 1610612736"), (-(1 << 31), "is used up")],
)
def test_a_sequence_counter_warns_before_and_after_it_wraps(scene, count, state):
    scene.create(b"/lock")
    scene.tree.created[b"/lock"] = count
    assert [f"/lock {state}" in line for line in scene.warnings()] == ([True] if state else [])
    assert (scene.warnings(), scene.values()["sequence_number_max"]) == ([], count % (1 << 32))
    del scene.tree.created[b"/lock"]
    assert scene.values()["sequence_number_max"] < 10


def test_looking_changes_no_replicated_state(scene):
    scene.quota(b"/q", b"count=0,bytes=0")
    before = take_everything(scene.tree)
    assert scene.warnings()
    assert scene.values()
    assert take_everything(scene.tree) == before
