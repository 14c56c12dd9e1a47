"""Every reader refuses a damaged file with its own error, in time that follows the file's size and not its fields."""

import struct
from contextlib import closing, suppress

import pyrage
import pytest

from tests.faults.damaged.readers import SALT, SEGMENT_HEADER, SEPARATOR, all_readers
from tests.faults.damaged.stores import der
from tests.support.effort import no_more_work_than
from znoded.command import main
from znoded.zab_raft.core.messages import Entry, EntryKind, HardState
from znoded.zab_raft.errors import CheckpointDamaged
from znoded.zab_raft.storage.checkpoint import DATA_FILE, INCREMENT_FILE, Checkpoint
from znoded.zab_raft.storage.directory import Origin
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.increment import SortedChunks, write_increment
from znoded.zab_raft.storage.seed import write_seed
from znoded.zab_raft.storage.segment import encode_entries

MIB = 1 << 20
#: Some seconds. What these tests look for takes minutes or never ends.
STEPS = 100_000_000


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("readers")


@pytest.fixture(scope="module")
def readers(folder):
    return all_readers(folder)


def refusal(reader, data):
    with no_more_work_than(STEPS), pytest.raises(reader.errors) as caught:
        reader.read(data)
    return str(caught.value)


@pytest.mark.tier("units")
def test_valid_files_are_read_and_cut_or_padded_ones_end_soon(readers):
    """A log that ends early is still a log, so not all of these are refused."""
    for name, reader in readers.items():
        for valid in reader.valid:
            reader.read(valid)
        if name not in ("checkpoint", "zk_packets"):  # a process for each try; not a file
            with no_more_work_than(STEPS):
                for end in 40, len(valid) // 2:
                    for padding in b"", bytes(MIB // 4), b"\xff" * (MIB // 4):
                        with suppress(*reader.errors):
                            reader.read(valid[:end] + padding)


@pytest.mark.tier("ci")
@pytest.mark.parametrize(("frame", "cause"), [(bytes(4), "such as zeros"), (b"\0\0\0\1\3", "ends before its checksum")])
def test_a_backup_that_goes_on_in_tiny_frames(readers, frame, cause):
    (valid,) = readers["backup"].valid
    assert cause in refusal(readers["backup"], valid[: valid.index(b"}") + 1] + frame * 200_000)


def test_an_age_header_without_an_end(readers, folder):
    endless = b"age-encryption.org/v1\n" + b"-> a\n\n" * 100_000
    assert "age header does not end" in refusal(readers["backup_age"], endless)
    own = pyrage.x25519.Identity.from_str((folder / "key").read_text()).to_public()
    readers["backup_age"].read(pyrage.encrypt(readers["backup"].valid[0], [own] * 200))


@pytest.mark.parametrize("key", [b"term", b"configuration"])
def test_a_checkpoint_with_right_digests_and_a_missing_field_is_refused_but_not_discarded(readers, key):
    reader = readers["checkpoint_content"]
    with pytest.raises(reader.errors, match="not a valid state") as caught:
        reader.read(reader.valid[0].replace(SEPARATOR + key + SEPARATOR, SEPARATOR + b"other" + SEPARATOR))
    assert not isinstance(caught.value, CheckpointDamaged)


@pytest.mark.parametrize("command", ["restore {old} --data-dir {new}", "export {new} --data-dir {old}"])
def test_a_command_survives_a_checkpoint_that_crashes_lmdb(tmp_path, capsys, command):
    old, new = tmp_path / "old", tmp_path / "new"
    write_seed(str(old), {b"nodes": {b"%d" % number: bytes(1000) for number in range(100)}}, Origin.RESTORE)
    data_file = old / "state" / DATA_FILE
    data_file.write_bytes(data_file.read_bytes()[: data_file.stat().st_size // 2])
    assert main(command.format(old=old, new=new).split()) == 1
    assert "is damaged" in capsys.readouterr().err


def test_an_increment_that_deletes_loose_items_is_no_damage_to_who_does_not_know_them(tmp_path):
    with closing(Checkpoint(str(tmp_path), loose_tables=[b"loose"])) as store:
        store.write({b"loose": {b"old": b"1", b"new": b"2"}}, 1, 1)
    write_increment(Files(), str(tmp_path / INCREMENT_FILE), SortedChunks({b"loose": {b"old": None}}), 2, 1)
    with closing(Checkpoint(str(tmp_path))) as store, closing(store.source()) as source:
        assert source.read(b"loose") == [(b"new", b"2")]


def test_an_increment_with_more_items_than_bytes(readers):
    assert "increment is damaged" in refusal(readers["increment_content"], struct.pack(">QQII", 1, 1, 0, 2**32 - 1))


@pytest.mark.parametrize(
    ("offset", "cause"), [(36, "too short for its 4294967295 entries"), (49, "shorter than its entries")]
)
def test_a_log_record_whose_numbers_exceed_it(readers, offset, cause):
    payload = encode_entries(1, HardState(1, 0, 0), [Entry(1, 1, EntryKind.COMMAND, b"data")])
    assert cause in refusal(readers["log_content"], payload[:offset] + b"\xff" * 4 + payload[offset + 4 :])


def test_a_logged_membership_change_that_is_none(readers):
    payload = encode_entries(1, HardState(1, 0, 0), [Entry(1, 1, EntryKind.CONFIGURATION, b"\xff" * 20)])
    assert "damaged at index 1" in refusal(readers["log_content"], payload)


def test_a_segment_full_of_long_invalid_records(readers):
    start = struct.pack(">QII", SALT, 0, 4 * MIB)
    assert "full of invalid records" in refusal(readers["log"], SEGMENT_HEADER + start * (8 * MIB // len(start)))


@pytest.mark.parametrize("find", [bytes.index, bytes.rindex], ids=["of the key", "trusted"])
def test_a_certificate_in_a_store_that_only_openssl_refuses(readers, find):
    (valid,) = readers["jks"].valid
    at = find(valid, der(0x0C, b"ca"))
    assert "invalid utf8string" in refusal(readers["jks"], valid[:at] + der(0x0C, b"\xff\xff") + valid[at + 4 :])
