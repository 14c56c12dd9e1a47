"""What the log's thread reports, and in which order."""

from __future__ import annotations

from pathlib import Path

from tests.zab_raft.batches import batch_of
from tests.zab_raft.pump import PumpReactor
from znoded.zab_raft.core.messages import HardState
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.log import Log
from znoded.zab_raft.storage.log_thread import LogThread


def test_all_batches_are_reported_in_order_before_it_has_stopped(tmp_path: Path) -> None:
    reactor, state, log = PumpReactor(), HardState(1, 1, 0), Log(str(tmp_path), 1 << 16, Files())
    happened: list[object] = []
    log.begin(1, state, 1, 0, ())
    thread = LogThread(log, reactor, lambda batch: happened.append(batch.first_index), happened.append, happened.append)
    thread.start()
    for index in (1, 2, 3):
        thread.append(batch_of(index, state, [b"command"]))
    reactor.result_of(thread.stop().addCallback(lambda _none: happened.append("stopped")))
    assert happened == [1, 2, 3, "stopped"]
