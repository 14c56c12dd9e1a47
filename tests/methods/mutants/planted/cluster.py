"""Planted bugs in replication, sessions and watches, which any seed of the cluster simulation may find."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant
from tests.methods.mutants.planted.table import by_name

PIPELINE = "server/requests/pipeline.py"
DELIVERY = "server/delivery/delivery.py"
RECOVERY = "zab_raft/storage/recovery.py"
TREE = "tree/tree.py"

BUGS = by_name(
    Mutant("reads-without-the-gate", PIPELINE, "NOTHING if gate is None or confirmed else GATED", "NOTHING"),
    Mutant("reads-without-the-gate", PIPELINE, " or (connection.pending and op in GATED)", ""),
    Mutant("reads-without-the-gate", PIPELINE, "if op not in GATED or op in connection.writes:", "if True:"),
    Mutant(
        "reads-confirmed-by-nobody",
        "zab_raft/replica/loop/read_barrier.py",
        "self._count += 1",
        "return _notify(reads, True)",
    ),
    Mutant(
        "proposals-are-forwarded-once",
        "zab_raft/replica/loop/own_proposals.py",
        "self._proposals += self._ahead\n        self._ahead.clear()\n        self.unsent = len(self._proposals)\n"
        "        self._in_flight_bytes = 0",
        "pass",
    ),
    Mutant(
        "acknowledged-before-it-is-durable",
        "zab_raft/replica/loop/ready_loop.py",
        "        if ready.must_store:",
        "        for message in ready.messages_after_sync:\n"
        "            self._peers.send(message.to, RAFT, message)  # bypasses the replica's own invariants\n"
        "        if ready.must_store:",
    ),
    Mutant(
        "the-last-entry-is-lost-at-a-restart",
        RECOVERY,
        "        self.learn_commit(noted_commit)\n",
        "        self.learn_commit(noted_commit)\n"
        "        if self.entries and self.hard_state.commit < self.last_index:\n"
        "            self.entries.pop()\n"
        "            self.last_index -= 1\n"
        "            self.last_term = self.entries[-1].term if self.entries else self.last_term\n",
    ),
    Mutant(
        "the-vote-is-forgotten-at-a-restart",
        RECOVERY,
        "        self.learn_commit(noted_commit)\n",
        "        self.learn_commit(noted_commit)\n"
        "        self.hard_state = HardState(self.hard_state.term, 0, self.hard_state.commit)\n",
    ),
    Mutant("commands-apply-twice", TREE, " or sequence != session.sequence + 1:", ":"),
    Mutant(
        "commands-of-an-old-attach-apply",
        TREE,
        "if attach != session.attach or sequence != session.sequence + 1:",
        "session.attach = attach\n                    if False:",
    ),
    Mutant(
        "attaches-of-two-processes-are-alike", "server/handshake.py", "self._mark = owner", "self._mark = owner[0], 0"
    ),
    Mutant("no-grace-when-the-leader-changes", "server/sessions/live.py", "has_saved = False", "return False"),
    Mutant(
        "touches-are-not-heard-by-the-leader",
        "member/peer_messages.py",
        "elif self._sessions.leads() and",
        "elif False and",
    ),
    Mutant(
        "a-paused-leader-goes-on-to-expire",
        "server/sessions/expiry.py",
        "gap_ms, self._checked_ms = now_ms - self._checked_ms, now_ms",
        "gap_ms, self._checked_ms, self._time_ms = 0, now_ms, now_ms",
    ),
    Mutant(
        "notified-behind-the-replies",
        DELIVERY,
        "gap = sampler.gap\n        for",
        "gap, late = sampler.gap, []\n        for",
    ),
    Mutant(
        "notified-behind-the-replies",
        DELIVERY,
        "self._notify(tree.zxid, tree.zxid == last_zxid and command[OP_OFFSET] != 0xFF)",
        "late.append((tree.zxid, list(events)))",
    ),
    Mutant(
        "notified-behind-the-replies",
        DELIVERY,
        "        sampler.gap = gap\n",
        "        sampler.gap = gap\n"
        "        for zxid, events[:] in late:\n"
        "            self._notify(zxid, False)\n"
        "            events.clear()\n",
    ),
    Mutant(
        "nothing-is-caught-up",
        "server/delivery/set_watches.py",
        "BEFORE_ALL_ZXID if has_seen_lost_state else request.relative_zxid",
        "tree.zxid",
    ),
    Mutant(
        "reads-overtake-their-sessions-writes",
        "server/requests/reply_order.py",
        "if connection.pending:\n        connection.pending.append((xid, send, record))",
        "if False:\n        connection.pending.append((xid, send, record))",
    ),
    Mutant(
        "clients-stay-when-a-snapshot-comes",
        "daemon/front_end.py",
        "self.admission.abort(lambda _connection: True)\n        self.state.opening.clear()",
        "self.tree.load(read_table)\n        return self.state.track_sessions()",
    ),
    Mutant(
        "each-member-has-its-own-time",
        TREE,
        "            record_at = HEAD_BYTES + identities_bytes\n",
        "            from znoded.net.reactor.interface import wall_ms\n"
        "            self.time_ms = wall_ms()\n"
        "            record_at = HEAD_BYTES + identities_bytes\n",
    ),
    Mutant(
        "a-checkpoint-without-the-sequence-numbers",
        TREE,
        "return tables.take_changes(self, dirty)",
        'return {**tables.take_changes(self, dirty), b"created": {}}',
    ),
    Mutant("forwarded-commands-keep-their-time", "member/application.py", "with_time(commands, wall_ms())", "commands"),
    Mutant(
        "ttl-nodes-expire-by-the-wall-clock",
        "tree/ages.py",
        "if zxid <= self.newest_older_than(age_ms, now_ms):\n            return True",
        "return wall_ms - time_ms > age_ms",
    ),
    Mutant(
        "the-level-is-not-stored",
        "zab_raft/storage/directory.py",
        "self.set_meta(replace(self.meta, level=level, format=FORMAT))",
        "pass",
    ),
)
