"""The readers give a clear error or the right result for any bytes."""

import gzip
import io
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.migrate import zookeeper_files as files
from tests.migrate.files.histories import ACLS, PATHS, dump, snappy, valid_history
from znoded.jute.primitives import JuteError
from znoded.jute.txns import decode_txn
from znoded.migrate.errors import Corrupt, MigrationError
from znoded.migrate.files.data_dir import chunks_of
from znoded.migrate.files.snapshot import read_snapshot
from znoded.migrate.files.state import ZooKeeperState
from znoded.migrate.files.txn_log import TxnLog
from znoded.tree.paths import parent_of

pytestmark = pytest.mark.tier("ci")


STEPS = st.lists(st.tuples(st.sampled_from("cccdsa"), st.sampled_from(PATHS), st.sampled_from(ACLS)), max_size=40)


def damaged(content, data):
    at = data.draw(st.integers(0, len(content) - 1))
    if data.draw(st.booleans()):
        return content[:at]
    return content[:at] + bytes([content[at] ^ data.draw(st.integers(1, 255))]) + content[at + 1 :]


@given(STEPS, st.sampled_from([("", bytes), (".gz", gzip.compress), (".snappy", snappy)]), st.data())
def test_a_damaged_snapshot_is_refused_or_read_right(steps, compression, data):
    _, wanted = valid_history(steps)
    suffix, compress = compression
    content = compress(dump(wanted))
    assert read_snapshot(chunks_of(suffix, io.BytesIO(content)))[0].nodes == wanted.nodes
    with suppress(Corrupt):
        state, _ = read_snapshot(chunks_of(suffix, io.BytesIO(damaged(content, data))))
        assert (state.nodes, state.acls) == (wanted.nodes, wanted.acls)


@given(STEPS, st.integers(0, 50), st.data())
def test_a_damaged_log_is_refused_or_loses_only_its_torn_end(steps, padding, data):
    payloads, _ = valid_history(steps)
    content = files.log(payloads)
    broken = damaged(content, data)
    with suppress(Corrupt):
        read = [payload for _, payload in TxnLog(io.BytesIO(broken + bytes(padding)))]
        assert read == payloads[: len(read)]
        assert len(broken) < len(content) or len(read) >= len(payloads) - 1


@pytest.mark.tier("test")
@given(st.integers(-12, 22), st.binary(max_size=60))
def test_any_record_is_replayed_or_refused(op, record):
    state = ZooKeeperState.new()
    with suppress(JuteError, MigrationError):
        state.replay(decode_txn(files.txn(1, op, record)))
    assert all(parent_of(path) in state.nodes for path in state.nodes)
