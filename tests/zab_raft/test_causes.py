"""The messages of released versions keep their meaning."""

import pytest

from znoded.zab_raft.causes import Cause

RELEASED = {
    "member 2 is not in a cell yet": Cause.NOT_JOINED_YET,
    "member 3 (raft id 3) was removed from the cluster and added again under a new raft id": Cause.ADDED_AGAIN,
    "member 3 belongs to cluster 0a, member 1 to cluster 0b, which was given up: `znoded recover` made member 3 a new "
    "cluster. Add this member to the new cluster with `znoded members add`, and start it again": Cause.GIVEN_UP,
    "a committed entry conflicts with the leader's at index 7: the cluster has lost acknowledged writes, which this "
    "member's old files still have": Cause.CONFLICT,
    "member 3 (raft id 3) was removed from the cluster; add it again with reconfig, `znoded members add` or the "
    "configuration files": Cause.REMOVED,
    "member 3 (raft id 3) is already connected from another process": Cause.HELD,
    "member 3 (raft id 3) is already connected, and has another address in the membership": Cause.HELD_ELSEWHERE,
    "this member was replaced, or removed from the cluster and added again": None,
    "it is member 2, not member 3: check the peer addresses": None,
}


@pytest.mark.parametrize("message", RELEASED)
def test_a_released_message_has_its_cause(message):
    assert Cause.of(message) is Cause.of(f"the peer reports: {message}") is RELEASED[message]


def test_the_texts_that_released_versions_match_are_unchanged():
    assert Cause.NOT_JOINED_YET == "is not in a cell yet"
    assert Cause.ADDED_AGAIN == "was removed from the cluster and added again under a new raft id"
    assert Cause.GIVEN_UP == "which was given up: `znoded recover`"
    assert Cause.UNUSED == "runs alone and has no data yet"
