"""What a bad disk does to a data directory."""

from __future__ import annotations

import random
from contextlib import closing
from pathlib import Path

from znoded.zab_raft.storage.checkpoint import Checkpoint
from znoded.zab_raft.storage.segment import SegmentReader
from znoded.zab_raft.storage.sync_note import read_note


def flip_byte(path: Path, offset: int) -> None:
    """Flip one bit of the byte at `offset`."""
    with path.open("r+b") as file:
        file.seek(offset)
        (byte,) = file.read(1)
        file.seek(offset)
        file.write(bytes([byte ^ 1 << offset % 8]))


def zero_bytes(path: Path, offset: int, size_bytes: int) -> None:
    """As a lost sector reads. The file keeps its size."""
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(bytes(min(size_bytes, path.stat().st_size - offset)))


def flip_text(path: Path, text: bytes) -> None:
    """Flip one bit in every copy of the text, also under a running member."""
    content, offset = path.read_bytes(), -1
    assert text in content
    while (offset := content.find(text, offset + 1)) >= 0:
        flip_byte(path, offset + len(text) - 1)


def flip_stored_value(store: Checkpoint, chance: random.Random, table: bytes = b"nodes") -> bool:
    """Flip one bit of some value of an open checkpoint, the same for the same chance. False if there is none."""
    if table not in store._tables:
        return False
    with store._environment.begin(write=True, db=store._tables[table]) as transaction:
        key, value = chance.choice(list(transaction.cursor()))
        at = chance.randrange(len(value))
        transaction.put(key, value[:at] + bytes([value[at] ^ 1 << chance.randrange(8)]) + value[at + 1 :])
    return True


def lose_log_tail(log: Path, text: bytes) -> None:
    """As a power cut does to a disk's cache: the newest segment reads as zeros from the record with this text on."""
    path = max(log.glob("*.log"))
    with closing(SegmentReader(str(path))) as reader:
        records = list(reader.records())
    offset = next(record.offset for record in records if text in record.payload)
    zero_bytes(path, offset, records[-1].end - offset)


def is_noted(log: Path, text: bytes) -> bool:
    """Whether the sync note says that the record with this text is durable."""
    note = read_note(str(log))
    return note is not None and text in max(log.glob("*.log")).read_bytes()[: note.end]
