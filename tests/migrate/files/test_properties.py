"""The replay repairs any fuzzy snapshot, and the readers give a clear error or the right result for any bytes."""

import gzip
import io
from contextlib import suppress

import cramjam
from hypothesis import given
from hypothesis import strategies as st

from tests.migrate import zookeeper_files as files
from znoded.jute.primitives import JuteError, encode_buffer
from znoded.jute.records import Acl
from znoded.jute.txns import decode_txn
from znoded.migrate.errors import Corrupt, MigrationError
from znoded.migrate.files.compression import chunks_of
from znoded.migrate.files.snapshot import read_snapshot, write_snapshot
from znoded.migrate.files.state import STAT_AT, STORED_STAT, ZooKeeperState
from znoded.migrate.files.txn_log import TxnLog
from znoded.tree.acl import OPEN_ACL
from znoded.tree.paths import parent_of

PATHS = [b"/a", b"/b", b"/a/x", b"/a/y", b"/a/x/z", b"/b/x"]
ACLS = [OPEN_ACL, (Acl(1, b"ip", b"10.0.0.1"),), (Acl(31, b"digest", b"u:h"),)]
STEPS = st.lists(st.tuples(st.sampled_from("cccdsa"), st.sampled_from(PATHS), st.sampled_from(ACLS)), max_size=40)


def valid_history(steps):
    """The transactions that a server would log for those of the steps that succeed."""
    state, payloads = ZooKeeperState.new(), []
    for kind, path, acl in steps:
        data = b"%d" % len(payloads)
        if path in state.nodes:
            stat = STORED_STAT.unpack(state.nodes[path][STAT_AT:])
            changes = {"s": files.set_data(path, data, stat[4] + 1), "a": files.set_acl(path, acl, stat[6] + 1)}
            change = changes.get(kind, None if state.children.get(path) else files.delete(path))
        elif parent := state.nodes.get(parent_of(path)):
            change = files.create(path, data, STORED_STAT.unpack(parent[STAT_AT:])[5] + 1, acl)
        else:
            change = None
        if change:
            payloads.append(files.txn(len(payloads) + 1, *change))
            state.replay(decode_txn(payloads[-1]))
    return payloads, state


def dump(state, between=lambda: None):
    """As ZooKeeper: each znode and its list of children as they are at the moment it is reached."""
    acls, nodes, waiting = {}, [], [b"/"]
    while waiting:
        between()
        if (path := waiting.pop()) in state.nodes:
            nodes.append((path, state.nodes[path]))
            acls |= {path: state.acls[path]} if path in state.acls else {}
            waiting += state.children.get(path, ())
    return b"".join(write_snapshot(state.zxid, state.sessions, acls, nodes))


@given(STEPS, st.data())
def test_the_replay_repairs_a_snapshot_that_was_written_amid_writes(steps, data):
    payloads, wanted = valid_history(steps)
    start = data.draw(st.integers(0, len(payloads)))
    running = ZooKeeperState.new()

    def advance(count):
        for payload in payloads[running.zxid : running.zxid + count]:
            running.replay(decode_txn(payload))

    advance(start)
    state, _ = read_snapshot([dump(running, lambda: advance(data.draw(st.integers(0, 6))))])
    for payload in payloads[start:]:
        state.replay(decode_txn(payload))
    assert (state.nodes, state.acls) == (wanted.nodes, wanted.acls)


def snappy(content):
    blocks = (bytes(cramjam.snappy.compress_raw(content[at : at + 100])) for at in range(0, len(content), 100))
    return b"\x82SNAPPY\0\0\0\0\1\0\0\0\1" + b"".join(map(encode_buffer, blocks))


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


@given(st.integers(-12, 22), st.binary(max_size=60))
def test_any_record_is_replayed_or_refused(op, record):
    state = ZooKeeperState.new()
    with suppress(JuteError, MigrationError):
        state.replay(decode_txn(files.txn(1, op, record)))
    assert all(parent_of(path) in state.nodes for path in state.nodes)
