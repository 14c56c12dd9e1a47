"""The language of the scripts in `scenarios/`, which drive a `Cell` and record what each command causes.

A line that begins with `>` is a command, and one with `#` a comment. The lines below a command are its trace, up to the
next empty line. MESSAGES selects by link and by type; either may be left out. A link is FROM->TO, where a star stands
for any member, and 1,2,3 means all links among these members. MESSAGE is one message, exactly as the trace prints it.

    cell 1,2,3 [learners 4] [NAME=NUMBER ..]      begin; the names are those of the options
    check                                         after `cell`: check safety.py's invariants, and that no core fails
    member ID term=T log=T,T,.. [commit=N]        start a member again, with that log stored
    join ID                                       start a member without a configuration
    campaign ID | forget ID | tick ID [N]         the member campaigns, forgets its leader, has N ticks
    elect ID VOTER,..                             it campaigns among these voters, who forget their leader
    propose ID WORD .. | urgent ID WORD ..        propose commands, or urgent ones
    read ID NUMBER [wait]                         request a read; with `wait`, it may wait for a heartbeat
    transfer ID TARGET | change ID STEP ..        steps: +5 a voter, ~5 a learner, -5 removed, simple, joint, leave
    deliver [MESSAGES] | settle [MESSAGES]        deliver the messages in transit; and those that they cause
    drop [MESSAGES]                               lose them
    receive MESSAGE | lose MESSAGE                deliver or lose one message
    duplicate MESSAGE                             deliver a copy of any message that was ever sent
    hold ID | sync ID [N]                         delay the member's writes; finish all, or the first N
    stall ID | apply ID [N]                       delay its committed entries; apply all, or the first N
    batch ID | ready ID [N]                       let its output collect; take a Ready, with at most N entries to apply
    restart ID [N]                                crash and start again; the first N pending writes were durable
    discard ID [PARTNER INDEX TERM]               restart without the log, as a repair does; see `messages.Partner`
    checkpoint ID | compact ID [FIRST]            begin a checkpoint; store it or a new one, keeping entries from FIRST
    lazy ID | fetch ID                            its starts leave the log on disk; read what the core wants from there
    unreachable ID PEER                           report that messages to the peer may be lost
    lost ID PEER | arrived ID PEER                report the end of the peer's snapshot transfer
    progressed ID PEER | probe_disk ID            report that it advances; write the term and the vote again
    delay_notices ID PEER,..                      send these peers no extra message for a commit
    heal                                          end all delays; a leader must then commit a command at every member
    show ID | log ID                              print its state, or its log
    quiet COMMAND                                 run the command without a trace
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import permutations

from tests.zab_raft.core.cell import Cell, Filter, describe
from tests.zab_raft.core.history import Violation
from tests.zab_raft.core.liveness import heal
from tests.zab_raft.core.safety import Fact, Ledger, Recorder, Roles
from znoded.zab_raft.core.conf_change import LEAVE_JOINT, ChangeKind, ConfChange, Step, StepKind
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.core.errors import CoreFailure, Refused
from znoded.zab_raft.core.messages import NOBODY, Entry, EntryKind, HardState, LogEnd, Message, Partner
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.options import Options

#: The commands that the core may refuse.
REQUESTS = ("propose", "urgent", "read", "transfer", "change")
STEP_KINDS = {"+": StepKind.ADD_VOTER, "~": StepKind.ADD_LEARNER, "-": StepKind.REMOVE}


class Scenario:
    """Runs the commands of a script on a `Cell`. Each `do_NAME` method is the command NAME."""

    #: What the invariants know of the run, once `check` has been given.
    ledger: Ledger

    def __init__(self) -> None:
        self.cell = Cell(voters=())

    def run(self, line: str) -> list[str]:
        """Run a command, and return its trace, which ends with the failure if there is one."""
        self.cell.notes.clear()
        try:
            self.execute(line)
        except CoreFailure as failure:
            is_checked = isinstance(self.cell.observer, Recorder)
            self.cell.note(f"{'violation' if is_checked else 'stops'}: {type(failure).__name__}: {failure}")
        except Violation as violation:
            self.cell.note(f"violation: {violation}")
        return list(self.cell.notes)

    def execute(self, line: str) -> None:
        """Run a command. Raises CoreFailure or Violation."""
        name, *words = line.split()
        try:
            getattr(self, f"do_{name}")(*words)
        except Refused as refused:
            if name not in REQUESTS:
                raise
            self.cell.note(f"refused: {refused}")

    def do_quiet(self, *words: str) -> None:
        self.execute(" ".join(words))
        self.cell.notes.clear()

    def do_check(self) -> None:
        self.ledger = Ledger(Roles.of(self.cell[1].configuration))
        self.cell.observer = Recorder(self._record)
        for member in self.cell.members.values():
            self.cell.observer.changed(member)

    def _record(self, fact: Fact) -> None:
        self.ledger = self.ledger.after(fact)

    def do_cell(self, voters: str, *words: str) -> None:
        learners = words[words.index("learners") + 1] if "learners" in words else ""
        options = dict(word.split("=") for word in words if "=" in word)
        self.cell = Cell(ids(voters), ids(learners), Options(**{name: int(value) for name, value in options.items()}))

    def do_member(self, member: str, *words: str) -> None:
        given = dict(word.split("=") for word in words)
        terms = ids(given.get("log", ""))
        entries = [Entry(index, term, EntryKind.COMMAND, b"x%d" % index) for index, term in enumerate(terms, 1)]
        hard_state = HardState(int(given["term"]), NOBODY, int(given.get("commit", 0)))
        self.cell.add(int(member), Configuration.of(self.cell.members), entries, hard_state)

    def do_join(self, member: str) -> None:
        self.cell.add(int(member)).pump()

    def do_campaign(self, member: str) -> None:
        self._call(member, lambda node: node.campaign())

    def do_elect(self, member: str, voters: str) -> None:
        for voter in (member, *voters.split(",")):
            self.do_forget(voter)
        for _ in range(2):  # the first pre-vote may only tell the member the current term
            self.do_campaign(member)
            self.do_settle(f"{member},{voters}", "VoteRequest", "VoteResponse")

    def do_forget(self, member: str) -> None:
        self._call(member, lambda node: node.forget_leader())

    def do_tick(self, member: str, count: str = "1") -> None:
        self.cell.tick(int(member), int(count))

    def do_propose(self, member: str, *commands: str) -> None:
        self._call(member, lambda node: node.propose([command.encode() for command in commands]))

    def do_urgent(self, member: str, *commands: str) -> None:
        leader = self.cell.members[int(member)]
        leader.node.propose([command.encode() for command in commands], is_urgent=True)
        leader.urgent = LogEnd(leader.node.term, leader.node.last_index)
        leader.pump()

    def do_read(self, member: str, context: str, wait: str = "") -> None:
        reader = self.cell.members[int(member)]
        reader.node.read_index(int(context), can_wait=bool(wait))
        reader.pending_reads.add(int(context))
        reader.pump()

    def do_transfer(self, member: str, target: str) -> None:
        self._call(member, lambda node: node.transfer_leader(int(target)))

    def do_change(self, member: str, *words: str) -> None:
        steps = tuple(Step(STEP_KINDS[word[0]], int(word[1:])) for word in words if word[0] in STEP_KINDS)
        change = ConfChange.of(*steps)
        if "joint" in words:
            change = ConfChange(ChangeKind.ENTER_JOINT, steps)
        elif "simple" in words:
            change = ConfChange(ChangeKind.SIMPLE, steps)
        elif "leave" in words:
            change = LEAVE_JOINT
        self._call(member, lambda node: node.propose_change(change))

    def do_deliver(self, *which: str) -> None:
        self.cell.deliver(messages(which))

    def do_settle(self, *which: str) -> None:
        self.cell.settle(messages(which))

    def do_drop(self, *which: str) -> None:
        self.cell.take(messages(which))

    def do_receive(self, *words: str) -> None:
        if (position := self._find(words, self.cell.transit)) is not None:
            self.cell.step(self.cell.transit.pop(position))

    def do_lose(self, *words: str) -> None:
        if (position := self._find(words, self.cell.transit)) is not None:
            del self.cell.transit[position]

    def do_duplicate(self, *words: str) -> None:
        if (position := self._find(words, self.cell.all_sent)) is not None:
            self.cell.step(self.cell.all_sent[position])

    def _find(self, words: tuple[str, ...], among: list[Message]) -> int | None:
        """Return the position of a message. After a fix, the script of a counterexample may name one that is gone."""
        for position, message in enumerate(among):
            if describe(message) == " ".join(words):
                return position
        self.cell.note("no such message")
        return None

    def do_hold(self, member: str) -> None:
        self.cell.members[int(member)].syncs = False

    def do_sync(self, member: str, count: str | None = None) -> None:
        self.cell.members[int(member)].sync(None if count is None else int(count))
        self.cell.members[int(member)].pump()

    def do_stall(self, member: str) -> None:
        self.cell.members[int(member)].applies = False

    def do_apply(self, member: str, count: str | None = None) -> None:
        self.cell.members[int(member)].apply(None if count is None else int(count))
        self.cell.members[int(member)].pump()

    def do_batch(self, member: str) -> None:
        self.cell.members[int(member)].takes_readies = False

    def do_ready(self, member: str, count: str | None = None) -> None:
        self.cell.members[int(member)].take_ready(None if count is None else int(count))
        self.cell.members[int(member)].pump()

    def do_restart(self, member: str, writes_kept: str = "0") -> None:
        self.cell.members[int(member)].restart(int(writes_kept))

    def do_discard(self, member: str, partner: str = "", index: str = "0", term: str = "0") -> None:
        committed = LogEnd(int(term), int(index))
        self.cell.members[int(member)].discard_log(Partner(int(partner), committed) if partner else None)

    def do_lazy(self, member: str) -> None:
        self.cell.members[int(member)].loads_log = False

    def do_checkpoint(self, member: str) -> None:
        self.cell.members[int(member)].checkpoint = self.cell[int(member)].snapshot()

    def do_compact(self, member: str, keep_from: str | None = None) -> None:
        self.cell.members[int(member)].compact(None if keep_from is None else int(keep_from))
        self.cell.members[int(member)].pump()

    def do_fetch(self, member: str) -> None:
        self.cell.members[int(member)].fetch()
        self.cell.members[int(member)].pump()

    def do_unreachable(self, member: str, peer: str) -> None:
        self._call(member, lambda node: node.unreachable(int(peer)))

    def do_lost(self, member: str, peer: str) -> None:
        self._call(member, lambda node: node.snapshot_finished(int(peer), False))

    def do_arrived(self, member: str, peer: str) -> None:
        self._call(member, lambda node: node.snapshot_finished(int(peer), True))

    def do_progressed(self, member: str, peer: str) -> None:
        self._call(member, lambda node: node.snapshot_progressed(int(peer)))

    def do_probe_disk(self, member: str) -> None:
        self._call(member, lambda node: node.store_vote_again())

    def do_delay_notices(self, member: str, peers: str) -> None:
        self._call(member, lambda node: node.delay_commit_notices(ids(peers)))

    def do_heal(self) -> None:
        heal(self.cell)

    def do_show(self, member: str) -> None:
        node = self.cell[int(member)]
        self.cell.note(
            f"{member} {node.role.value} term={node.term} committed={node.committed_index} applied={node.applied_index}"
            f" stable={node.raft.log.stable_index} last={node.last_index} {node.configuration}"
        )
        for peer, progress in sorted(node.progress.items()):
            if peer != node.id:
                self.cell.note(f"  {peer}: {progress}")

    def do_log(self, member: str) -> None:
        log = self.cell.members[int(member)].log()
        self.cell.note(" ".join(f"{index}/{term}" for index, term, _ in log))

    def _call(self, member: str, action: Callable[[Node], object]) -> None:
        self.cell.do(int(member), action)


def ids(text: str) -> list[int]:
    return [int(word) for word in text.split(",") if word]


def messages(words: tuple[str, ...]) -> Filter:
    kinds = {word for word in words if word.isalpha()}
    links = [tuple(word.split("->")) for word in words if "->" in word]
    links += [link for word in words if "," in word for link in permutations(word.split(","), 2)]

    def wanted(message: Message) -> bool:
        link = str(message.sender), str(message.to)
        on_link = any(all(end in ("*", actual) for end, actual in zip(pair, link, strict=True)) for pair in links)
        return (not kinds or type(message).__name__ in kinds) and (not links or on_link)

    return wanted


def played(text: str) -> str:
    """Run a script, and return it with the trace that each command has now."""
    scenario = Scenario()
    lines: list[str] = []
    below_a_command = False
    for line in text.splitlines():
        if line.startswith(">"):
            lines += [line, *scenario.run(line[1:])]
            below_a_command = True
        elif not line or line.startswith("#"):
            lines.append(line)
            below_a_command = False
        elif not below_a_command:
            raise ValueError(f"{line!r} is below no command")
    return "\n".join(lines) + "\n"
