"""Our readers of files, each with valid inputs and the errors that its callers report.

Checksums would stop a fuzzer at once, so the readers named `..._content` compute them for their input.
"""

import gzip
import io
import json
import os
import struct
import tempfile
from collections.abc import Callable
from contextlib import closing
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import NamedTuple

import pyrage
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.hazmat.primitives.serialization.pkcs12 import PBES

from tests.faults.damaged import stores
from tests.methods.replay.generator import Generator
from tests.migrate import zookeeper_files as files
from tests.migrate.files.histories import ACLS, PATHS, dump, snappy, valid_history
from tests.support.pki import PASSWORD, Pki
from znoded.cli.backup.restore import read_backup
from znoded.cli.backup.source import BackupSource
from znoded.cli.subtree.dump_format import BadDump, read_dump
from znoded.cli.subtree.refusal import Refusal
from znoded.common.feature_level import UpgradeNeeded
from znoded.common.key_files import Password, TlsFilesError
from znoded.jute.checksum import crc32c
from znoded.jute.primitives import JuteError, encode_buffer
from znoded.jute.txns import decode_txn
from znoded.member.backup.store import BackupError
from znoded.member.offline_tree import read_copy, read_stopped
from znoded.migrate.errors import MigrationError
from znoded.migrate.files.convert import to_snapshot, to_tree
from znoded.migrate.files.data_dir import chunks_of
from znoded.migrate.files.snapshot import Stream, read_snapshot, read_state
from znoded.migrate.files.txn_log import TxnLog
from znoded.migrate.live.packets import Kind, PacketReader, encode_packet, encode_sasl
from znoded.net.tls.contexts import TlsSettings, make_contexts
from znoded.tree.history.segment import LOOSE_TABLES
from znoded.zab_raft.core.conf_change import ConfChange
from znoded.zab_raft.core.messages import Entry, EntryKind, HardState
from znoded.zab_raft.errors import StorageError
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.peers.snapshot_wire import Part, encode_part
from znoded.zab_raft.replica.checkpoints import archive
from znoded.zab_raft.replica.members.cluster_state import ClusterState
from znoded.zab_raft.storage import increment, segment
from znoded.zab_raft.storage.checkpoint import DATA_FILE, INCREMENT_FILE, Checkpoint
from znoded.zab_raft.storage.directory import Origin
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.salvage import salvage
from znoded.zab_raft.storage.seed import new_seed, write_seed

#: Between the parts of an input that has several.
SEPARATOR = b"\xee\xee\xee"
SALT = 0x0123456789ABCDEF
SEGMENT_HEADER = segment.Header(1, SALT, 1, HardState(1, 0, 0), 0).encode()
STORAGE_ERRORS = (StorageError, BackupError, UpgradeNeeded)


class Reader(NamedTuple):
    read: Callable[[bytes], object]
    valid: list[bytes]
    errors: tuple[type[Exception], ...]


def all_readers(folder):
    """By name. They keep their files in `folder`."""
    return {**_ours(folder), **_of_zookeeper(), **_of_tls(folder), "dump": _dump()}


# ---- backups, checkpoints and logs


def archive_of(head, bodies):
    """An archive with these chunks, and the right checksums."""
    content = head + b"".join(encode_part(Part.CHUNK, crc32c(body).to_bytes(4) + body) for body in bodies)
    return content + encode_part(Part.END, sha256(content).digest())


def _ours(folder):
    generator = Generator(1)
    commands = generator.generate(25)
    changes = {**generator.tree.take_changes(), **ClusterState.initial(Membership()).changes()}
    write_seed(str(folder / "seed"), changes, Origin.RESTORE, loose_tables=LOOSE_TABLES)
    with closing(Checkpoint(str(folder / "seed" / "state"))) as store:
        writer = archive.ArchiveWriter(store.source(), archive.Header(1, 1, 1, "today", "1", True))
        head, *chunks, end = iter(writer.next, b"")
        writer.close()
    whole, identity = b"".join((head, *chunks, end)), pyrage.x25519.Identity.generate()
    (folder / "key").write_text(str(identity))
    increment.write_increment(Files(), str(folder / "increment"), increment.SortedChunks(changes), 1, 1)
    entries = [Entry(index, 1, EntryKind.COMMAND, data) for index, data in enumerate(commands[:8], 1)]
    entries.append(Entry(9, 1, EntryKind.CONFIGURATION, ConfChange.of().encode()))
    payloads = [segment.encode_entries(at + 1, HardState(1, 0, at), entries[at : at + 3]) for at in (0, 3, 6)]
    rows = [(table, *item) for table, items in changes.items() for item in items.items() if item[1] is not None]

    def backup(data):
        (folder / "backup").write_bytes(data)
        read_backup(BackupSource(str(folder / "backup"), str(folder / "key"), None), "verify")

    def directory(name, data):
        with tempfile.TemporaryDirectory(dir=folder) as path:
            with new_seed(path, Origin.RESTORE):
                Path(path, name).write_bytes(data)
            salvage(os.path.join(path, "log"))
            (read_stopped if name.endswith(DATA_FILE) else read_copy)(path)

    def checkpoint_content(data):
        tables, parts = {table: {} for table in changes}, iter(data.split(SEPARATOR))
        for table, key, value in zip(parts, parts, parts, strict=False):
            if table in tables and 0 < len(key) < 100:
                tables[table][key] = value
        with tempfile.TemporaryDirectory(dir=folder) as path:
            write_seed(path, tables, Origin.RESTORE, loose_tables=LOOSE_TABLES)
            read_copy(path)

    def increment_content(data):
        start = struct.pack(">8sII", increment.MAGIC, increment.FORMAT, crc32c(data))
        directory(f"state/{INCREMENT_FILE}", start + data)

    log = partial(directory, f"log/{segment.segment_name(1)}")
    readers = {
        "backup": (backup, [whole]),
        "backup_age": (backup, [pyrage.encrypt(whole, [identity.to_public()])]),
        "backup_content": (
            lambda data: backup(archive_of(head, data.split(SEPARATOR))),
            [SEPARATOR.join(chunk[9:] for chunk in chunks)],
        ),
        "checkpoint": (partial(directory, f"state/{DATA_FILE}"), [(folder / "seed/state" / DATA_FILE).read_bytes()]),
        "checkpoint_content": (checkpoint_content, [SEPARATOR.join(map(SEPARATOR.join, rows))]),
        "increment_content": (increment_content, [(folder / "increment").read_bytes()[16:]]),
        "log": (log, [segment_of(payloads) + bytes(64)]),
        "log_content": (lambda data: log(segment_of(data.split(SEPARATOR))), [SEPARATOR.join(payloads)]),
    }
    return {name: Reader(*fields, STORAGE_ERRORS) for name, fields in readers.items()}


def segment_of(payloads):
    """A segment with these records, and the right checksums."""
    return SEGMENT_HEADER + b"".join(segment.record_prefix(SALT, payload) + payload for payload in payloads)


# ---- ZooKeeper's files and packets


def _of_zookeeper():
    payloads, state = valid_history([(kind, path, ACLS[1]) for kind in "csad" for path in PATHS])
    snapshot = dump(state)
    # A leader's login, a snapshot without the header and the 46 bytes of seals and digest, and transactions.
    packets = b"".join(
        [encode_sasl(b"token"), encode_sasl(b"", 1), encode_packet(Kind.SNAP, 1), snapshot[16:-46]]
        + [encode_buffer(b"BenWasHere"), *(encode_packet(Kind.INFORM, 1, payload) for payload in payloads)]
    )

    def replay(payloads):
        state, _ = read_snapshot([snapshot])
        for payload in payloads:
            state.replay(decode_txn(payload))
        _convert(state)

    def snapshot_file(suffix, data):
        _convert(read_snapshot(chunks_of(suffix, io.BytesIO(data)))[0])

    readers = {
        "zk_packets": (_read_packets, packets),
        "zk_snapshot": (partial(snapshot_file, ""), snapshot),
        "zk_snapshot_gzip": (partial(snapshot_file, ".gz"), gzip.compress(snapshot)),
        "zk_snapshot_snappy": (partial(snapshot_file, ".snappy"), snappy(snapshot)),
        "zk_snapshot_content": (lambda data: _convert(read_state(Stream([data]))), snapshot[16:]),
        "zk_log": (lambda data: replay(payload for _, payload in TxnLog(io.BytesIO(data))), files.log(payloads)),
        "zk_log_content": (lambda data: replay(data.split(SEPARATOR)), SEPARATOR.join(payloads)),
    }
    return {name: Reader(read, [valid], (MigrationError, JuteError)) for name, (read, valid) in readers.items()}


def _convert(state):
    state.remove_orphans()
    tree = to_tree(state)
    tree.take_changes()
    assert read_snapshot(to_snapshot(tree, 1))[0].nodes.keys() == tree.nodes.keys()


def _read_packets(data):
    reader = PacketReader(has_sasl=True)
    for start in range(0, len(data), 97):
        for packet in reader.feed(data[start : start + 97]):
            if getattr(packet, "snapshot", None):
                _convert(read_state(Stream(packet.snapshot)))
            elif getattr(packet, "kind", None) is Kind.INFORM:
                decode_txn(packet.data or b"")


# ---- dumps, key stores and revocation lists


def _dump():
    znodes = [
        {
            "path": "/a",
            "value": "text",
            "acl": ["world:anyone:r", "digest:me:AAAAAAAAAAAAAAAAAAAAAAAAAAA=:cdrwa"],
            "next_sequence": 3,
        },
        {"path": "/a/b", "value_base64": "AAEC", "acl": ["ip:10.0.0.0/8:rw"], "ephemeral": True},
    ]
    text = json.dumps({"format": "znoded-dump", "version": 1, "root": "/a", "znodes": znodes})
    return Reader(lambda data: read_dump(io.BytesIO(data)), [text.encode(), text.encode("utf-16")], (BadDump, Refusal))


def _of_tls(folder):
    pki, path = Pki(folder), str(folder / "store")
    own = pki.issue("own")

    def read(settings, data):
        Path(path).write_bytes(data)
        make_contexts(settings)

    def store(password, ca=path):
        return partial(read, TlsSettings(path, path, ca, password=Password(password), ca_password=Password(password)))

    p12s = [
        stores.p12(own, pki.certificate, each)
        for each in (PBES.PBESv2SHA256AndAES256CBC, PBES.PBESv1SHA1And3KeyTripleDESCBC)
    ]
    lists = []
    for encoding in Encoding.PEM, Encoding.DER:
        pki.revoke(own, encoding=encoding)
        lists.append(pki.crl.read_bytes())
    readers = {
        "jks": (store(""), [stores.jks(own, pki.certificate)]),
        "pkcs12": (store(PASSWORD, str(pki.ca)), p12s),
        "pem": (store(PASSWORD), [own.pem.read_bytes() + pki.ca.read_bytes(), own.encrypted_pem().read_bytes()]),
        "crl": (partial(read, TlsSettings(str(own.pem), str(own.pem), str(pki.ca), crl=path)), lists),
    }
    return {name: Reader(*fields, (TlsFilesError,)) for name, fields in readers.items()}
