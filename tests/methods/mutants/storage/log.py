"""Which guards the log on disk has, and what it would be without each."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant, Target

MUTANTS = [
    Mutant(
        "a-record-is-split-in-two",
        "log.py",
        "        prefix = record_prefix(self._header.salt, payload)\n",
        "        ahead = encode_entries(self.durable.log_end.index + 1, batch.hard_state, [])\n"
        "        prefix = record_prefix(self._header.salt, ahead) + ahead\n"
        "        prefix += record_prefix(self._header.salt, payload)\n",
    ),
    Mutant(
        "checksum-of-a-record-is-ignored",
        "segment.py",
        "    if crc32c(payload, salt & 0xFFFFFFFF) != checksum:\n        return None\n",
        "",
    ),
    Mutant("checksum-of-a-header-is-ignored", "segment.py", " or crc32c(rest) != checksum:", ":"),
    Mutant("damage-is-taken-for-a-torn-tail", "segment.py", " or self._has_record_after(offset):", ":"),
    Mutant("synced-record-is-taken-for-a-torn-one", "recovery.py", "if reader.end < note.end:", "if False:"),
    Mutant("missing-segment-is-not-noticed", "recovery.py", "reader.header.salt in note.earlier_salts", "False"),
    Mutant("note-of-another-log-counts", "recovery.py", "if reader.header.salt != note.salt:", "if False:"),
    Mutant("noted-commit-is-ignored", "recovery.py", "        self.learn_commit(noted_commit)\n", ""),
    Mutant("checksum-of-the-note-is-ignored", "sync_note.py", " or head != _HEAD.pack(_MAGIC, crc32c(rest))", ""),
    Mutant("cut-off-log-is-salvaged", "salvage.py", "if note and _is_cut_off(reader, note):", "if False:"),
    Mutant(
        "a-failed-write-is-tried-again",
        "log_thread.py",
        "                break\n            except DiskFull:\n",
        "                break\n            except (DiskFull, OSError):\n",
    ),
    Mutant(
        "directory-is-not-synced-for-a-new-segment",
        "log.py",
        "        self._files.sync_directory(self._path)\n        self._needs_copy = False\n",
        "        self._needs_copy = False\n",
    ),
    Mutant(
        "directory-is-not-synced-for-a-removed-segment",
        "log.py",
        "            self._use_next_spare()\n            self._files.sync_directory(self._path)\n",
        "            self._use_next_spare()\n",
    ),
    Mutant(
        "directory-is-not-synced-for-a-replaced-file",
        "../../common/atomic_file.py",
        "    files.sync_directory(os.path.dirname(path))\n",
        "",
    ),
    Mutant("directory-sync-does-nothing", "files.py", "fsync_directory(path)", "pass"),
    Mutant("file-sync-does-nothing", "files.py", 'if _if_supported(os, "fdatasync", descriptor) is None:', "if False:"),
    Mutant("synced-write-is-not-synced", "files.py", "offset, flag)", "offset)"),
    Mutant(
        "synced-write-syncs-before-it-writes",
        "files.py",
        "self.write(descriptor, offset, pieces)\n        self.sync(descriptor)",
        "self.sync(descriptor)\n        self.write(descriptor, offset, pieces)",
    ),
]

#: In `znoded/zab_raft`. The simulator's scripts have to find these.
ACKNOWLEDGED = [
    Mutant("log-is-never-noted", "replica/loop/log_writer.py", "self._write(note)", "pass"),
    Mutant(
        "salvage-ignores-the-note", "storage/salvage.py", "max(sequences), read_note(log_path)", "max(sequences), None"
    ),
    Mutant("voters-leave-in-one-step", "replica/loop/proposals.py", "demotion(node.configuration, after)", "None"),
    Mutant(
        "removed-member-is-not-told",
        "replica/loop/commit_notices.py",
        "self._until_s = removal, inf",
        "self._until_s = None, inf",
    ),
    Mutant("applied-change-is-forgotten", "replica/startup/startup.py", "recovery.learn_commit(standing.at)", "pass"),
]

TARGETS = [
    Target(
        "znoded/zab_raft/storage",
        MUTANTS,
        [
            "tests/zab_raft/storage/test_sync_note.py",
            "tests/zab_raft/storage/test_raft_log.py",
            "tests/zab_raft/storage/test_segment.py",
            "tests/zab_raft/storage/test_files.py",
            "tests/zab_raft/storage/test_log.py",
            "tests/zab_raft/storage/test_log_thread.py",
            "tests/faults/crash/test_faults.py",
        ],
    ),
    Target("znoded/zab_raft", ACKNOWLEDGED, ["tests/methods/simulation/test_durability.py"]),
]
