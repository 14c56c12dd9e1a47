"""A transaction log may end in a torn record, but no valid record may follow a broken one."""

import io

import pytest

from tests.jute.factory import i4, i8
from tests.migrate import zookeeper_files as files
from tests.support.naming import Naming
from znoded.jute.ops import Op
from znoded.migrate.errors import Corrupt
from znoded.migrate.files.txn_log import TxnLog

SHORTEST, LONGER = files.txn(1, Op.CLOSE_SESSION, b""), files.txn(2, *files.create(b"/a"))
GOOD, RECORD = files.log([SHORTEST]), files.record(LONGER)


def read(content):
    log = TxnLog(io.BytesIO(content))
    return list(log), log.torn_offset


def test_a_log_that_is_cut_anywhere_gives_its_whole_records():
    for padding in (b"", bytes(200)):
        assert read(GOOD + RECORD + padding) == ([(16, SHORTEST), (61, LONGER)], None)
        for size_bytes in range(len(RECORD)):
            torn_offset = 61 if any(RECORD[:size_bytes]) else None
            assert read(GOOD + RECORD[:size_bytes] + padding) == ([(16, SHORTEST)], torn_offset)
    assert [*map(read, (b"", bytes(99), GOOD[:9], GOOD[:16], b"ZK"))] == [([], None)] * 4 + [([], 0)]


def test_what_only_resembles_a_record_is_part_of_the_torn_one():
    for tail in (files.record(SHORTEST[:-1]), b"x" + i8(7) + RECORD[8:], b"x" + RECORD[:-1] + b"C", i8(7) + i4(-5)):
        assert read(GOOD + tail) == ([(16, SHORTEST)], 61)


def test_damage_is_reported_with_the_offset_of_the_next_record_however_far_that_is():
    gaps = (12, (1 << 20) - 1, (2 << 20) + 50)
    for content, *named in [
        (b"ZKSN" + bytes(99), 0),
        (bytes(16) + RECORD, 0, 16),
        (GOOD + i8(7) + RECORD[8:], 61, "checksum"),
        (GOOD + RECORD[:-1] + b"C" + files.record(SHORTEST), 61, 61 + len(RECORD)),
        *((GOOD + bytes(gap) + RECORD, 61, 61 + gap) for gap in gaps),
    ]:
        with pytest.raises(Corrupt) as raised:
            read(content)
        assert raised.value == Naming(*named)
