"""Every reader refuses a damaged file with its own error, in time that follows the file's size and not its fields."""

import base64
import struct
from contextlib import closing, suppress

import pyrage
import pytest
from cryptography.hazmat.primitives.serialization.pkcs12 import PBES

from tests.faults.damaged.readers import SALT, SEGMENT_HEADER, SEPARATOR, all_readers
from tests.faults.damaged.stores import der, p12
from tests.support.effort import no_more_work_than
from tests.support.pki import Pki
from znoded.command import main
from znoded.net.tls.der import elements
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
HUGE_COUNT = der(2, b"\x7f\xff\xff\xff")
PBES2, PBKDF2, SCRYPT = (
    der(6, bytes.fromhex(each)) for each in ("2a864886f70d01050d", "2a864886f70d01050c", "2b06010401da47040b")
)
AES = der(0x30, der(6, bytes.fromhex("60864801650304012a")), der(4, bytes(16)))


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


def with_counts(data, counts):
    """DER in which each INTEGER 1234, also within octet strings, is the next of `counts`."""
    old = der(2, (1234).to_bytes(2))
    return b"".join(
        next(counts)
        if each.whole == old
        else der(each.tag, with_counts(each.content, counts))
        if old in each.content
        else each.whole
        for each in elements(data)
    )


@pytest.mark.parametrize("cipher", [PBES.PBESv2SHA256AndAES256CBC, PBES.PBESv1SHA1And3KeyTripleDESCBC])
def test_each_iteration_count_of_a_pkcs12_store_is_bounded(readers, tmp_path, cipher):
    pki, old = Pki(tmp_path), der(2, (1234).to_bytes(2))
    own = pki.issue("own")
    readers["pkcs12"].read(p12(own, pki.certificate, cipher, rounds=100_000))
    version, content, checksum = next(elements(p12(own, pki.certificate, cipher, rounds=1234))).parts
    stores = [
        der(0x30, version.whole, content.whole, der(0x30, *(each.whole for each in checksum.parts[:2]), HUGE_COUNT))
    ]
    for_certificates, for_key = iter([HUGE_COUNT, old]), iter([old, HUGE_COUNT])
    stores += [der(0x30, version.whole, with_counts(content.whole, each)) for each in (for_certificates, for_key)]
    for store in stores:
        assert "iterations of key derivation" in refusal(readers["pkcs12"], store)


@pytest.mark.parametrize(
    ("function", "numbers"), [(PBKDF2, HUGE_COUNT), (SCRYPT, der(2, b"\x40\0") + der(2, b"\x08") + der(2, b"\x7f\xff"))]
)
def test_the_cost_of_an_encrypted_pem_key_is_bounded(readers, function, numbers):
    scheme = der(0x30, PBES2, der(0x30, der(0x30, function, der(0x30, der(4, bytes(8)), numbers)), AES))
    key = base64.encodebytes(der(0x30, scheme, der(4, bytes(32))))
    pem = b"-----BEGIN ENCRYPTED PRIVATE KEY-----\n" + key + b"-----END ENCRYPTED PRIVATE KEY-----\n"
    assert "iterations of key derivation" in refusal(readers["pem"], pem + readers["pem"].valid[0])


def test_der_that_is_nested_deeply_or_has_an_endless_identifier(readers):
    assert "nested more than" in refusal(readers["pkcs12"], b"\x30\x80" * 100 + bytes(200))
    checksum = der(0x30, der(0x30, der(6, b"\xff" * MIB), der(0x30)), der(4))
    assert "object identifier of" in refusal(readers["pkcs12"], der(0x30, der(2, b"\3"), der(0x30), checksum))


@pytest.mark.parametrize("find", [bytes.index, bytes.rindex], ids=["of the key", "trusted"])
def test_a_certificate_in_a_store_that_only_openssl_refuses(readers, find):
    (valid,) = readers["jks"].valid
    at = find(valid, der(0x0C, b"ca"))
    assert "invalid utf8string" in refusal(readers["jks"], valid[:at] + der(0x0C, b"\xff\xff") + valid[at + 4 :])
