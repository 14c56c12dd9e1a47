"""FencedElection on a real server."""

from __future__ import annotations

from threading import Event

from tests.recipes.conftest import Connect
from tests.support.waiting import WAIT_TIMEOUT_S, InThread, wait_until
from znoded.recipes import FencedElection, Leader, Lease


def test_leaders_follow_each_other_with_growing_epochs(connect: Connect, path: str) -> None:
    resign = Event()
    epochs: list[int] = []

    def lead(lease: Lease) -> str:
        epochs.append(lease.token)
        resign.wait(WAIT_TIMEOUT_S)
        return "done"

    observer = FencedElection(connect(), path)
    assert observer.leader() is None
    first, second = (FencedElection(connect(), path, name) for name in ("first", "second"))
    leading = InThread(lambda: first.run(lead))
    wait_until(lambda: epochs)
    following = InThread(lambda: second.run(lead))
    assert observer.leader() == Leader("first", epochs[0])
    resign.set()
    assert leading.result() == following.result() == "done"
    assert len(epochs) == 2
    assert epochs[0] < epochs[1]
    assert observer.leader() is None
