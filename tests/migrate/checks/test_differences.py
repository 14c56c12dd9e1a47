"""What ZooKeeper's servers differ in by themselves is no divergence, and a lost write is one."""

from __future__ import annotations

import pytest

from tests.migrate import zookeeper_files as files
from tests.migrate.checks.states import QUEUE, SECRET_ACL, item, shift, with_queue
from tests.migrate.scripted import snapshot_of
from tests.tree.following import OLD
from znoded.jute.ops import Op
from znoded.jute.primitives import encode_int, encode_long
from znoded.jute.records import ACL_VECTOR
from znoded.tree.migration.state import Phase


@pytest.fixture
def cell():
    return with_queue()


@pytest.mark.parametrize("quirk", [{"pzxid": -1}, {"creates": -2, "pzxid": -4}])
def test_a_snapshot_with_lower_counts_is_followed_and_none_goes_back(cell, quirk):
    before = cell.tree.nodes[QUEUE]
    shift(cell.state, QUEUE, **quirk)
    cell.elect()
    cell.commit(files.create(b"/later"))
    cell.snap()
    assert (cell.migration.is_up, b"/later" in cell.tree.nodes) == (True, True)
    assert (cell.tree.nodes[QUEUE], cell.tree.created[QUEUE]) == (before, 3)


def test_a_snapshot_with_a_higher_counter_raises_the_clusters(cell):
    shift(cell.state, QUEUE, creates=4)
    cell.elect()
    assert (cell.snap().migration.is_up, cell.tree.created[QUEUE]) == (True, 7)


def test_a_child_that_is_gone_without_a_trace_in_its_parent_is_lost(cell):
    cell.inform(item(3))
    cell.elect()
    before = cell.state.nodes[QUEUE]
    cell.commit(files.delete(QUEUE + b"/item-0000000003"))
    cell.state.nodes[QUEUE] = before
    assert (cell.snap().migration.phase, len(cell.tree.children[QUEUE])) == (Phase.DIVERGED, 2)


@pytest.mark.parametrize("is_dangling", [False, True])
def test_an_acl_that_changed_without_a_txn_stays_the_clusters(cell, is_dangling, monkeypatch):
    cell.inform(files.create(b"/secret", acl=SECRET_ACL))
    cell.elect()
    if is_dangling:  # the snapshot's map has it under another key than the znode names
        entry = ACL_VECTOR.encode(SECRET_ACL)
        dump = snapshot_of(cell.state).replace(encode_long(1) + entry, encode_long(2) + entry)
        monkeypatch.setattr("tests.migrate.scripted.snapshot_of", lambda _state: dump)
    else:
        del cell.state.acls[b"/secret"]
    assert (cell.snap().migration.is_up, cell.tree.acls[b"/secret"]) == (True, SECRET_ACL)


def test_an_ephemeral_without_its_session_is_no_divergence(cell):
    cell.inform((Op.CREATE_SESSION, encode_int(10_000)), cxid=0)
    cell.inform(files.create(b"/lock", ephemeral=True))
    orphan = cell.state.nodes[b"/lock"]
    cell.inform((Op.CLOSE_SESSION, b""))
    cell.state.add(b"/lock", orphan)
    cell.elect()
    assert (cell.snap().migration.is_up, b"/lock" in cell.tree.nodes, OLD in cell.tree.sessions) == (True, False, False)


@pytest.mark.parametrize(
    ("lost", "later", "reason"),
    [
        ([item(3)], [files.delete(QUEUE + b"/item-0000000000")], b"lacks creates below '/queue'"),
        ([item(3)], [item(3, b"other-")], b"lacks creates below '/queue'"),
        ([item(3)], [item(3)], b"lacks creates below '/queue'"),
        ([item(3), files.delete(QUEUE + b"/item-0000000003")], [item(3)], b"a second time"),
        ([files.create(b"/zookeeper/quota/queue")], [], b"lacks '/zookeeper/quota/queue'"),
    ],
)
def test_a_lost_create_is_found_behind_later_writes_to_its_parent(cell, lost, later, reason):
    for change in lost:
        cell.inform(change)
    cell.state = with_queue().state
    cell.elect()
    for change in (*later, files.create(b"/other")):
        cell.commit(change)
    assert cell.snap().migration.phase is Phase.DIVERGED
    assert reason in cell.migration.reason
