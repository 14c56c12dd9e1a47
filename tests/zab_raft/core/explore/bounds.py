"""The events of a search, and the bounds on how often they happen. Each event is a command of the scenario language."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import count

from tests.zab_raft.core.cell import Member
from znoded.zab_raft.core.messages import NOBODY
from znoded.zab_raft.core.node import Role
from znoded.zab_raft.core.progress import Mode

#: The kind of the events that have no bound: deliveries in order, and the driver's delayed work.
FREE = ""
NETWORK_KINDS = ("losses", "duplicates", "reorderings", "replays")
MEMBER_KINDS = (
    "elections", "ticks", "proposals", "urgents", "reads", "waiting_reads", "changes", "transfers", "compactions",
    "checkpoints", "crashes", "discards", "lost_leaders", "disk_probes", "reports",
)  # fmt: skip


class Bounds:
    """What may happen in one run of a search, beside the free events.

    - `limits`: how often each kind of event may happen; a kind that is not named never does. `reads at 1,2` confines a
      kind to those members.
    - `total`: how many of those events may happen in all.
    - `steps`: the membership changes that a leader may propose, as the command `change` takes them.
    - `cut`: the links that deliver nothing, as the command `drop` takes them.
    """

    def __init__(
        self, limits: Mapping[str, int], *, total: int | None = None, steps: tuple[str, ...] = (), cut: str = ""
    ) -> None:
        self.total = total
        self.steps = steps
        self.cut = cut
        self.limits: dict[str, int] = {}
        self._only: dict[str, list[str]] = {}
        for name, limit in limits.items():
            kind, _, members = name.partition(" at ")
            if kind not in (MEMBER_KINDS if members else MEMBER_KINDS + NETWORK_KINDS):
                raise ValueError(f"no such kind of event: {name}")
            self.limits[kind] = limit
            if members:
                self._only[kind] = members.split(",")

    def __str__(self) -> str:
        missing = [kind for kind in NETWORK_KINDS + MEMBER_KINDS if kind not in self.limits]
        if len(missing) < len(self.limits):
            parts = [f"any {self.total} but {', '.join(missing)}"]
            parts += [f"{kind}={limit}" for kind, limit in self.limits.items() if limit < self.total]
        else:
            at = {kind: f" at {','.join(members)}" for kind, members in self._only.items()}
            parts = [f"{kind}={limit}{at.get(kind, '')}" for kind, limit in self.limits.items()]
            parts += [f"{self.total} in all"] if self.total else []
        return "; ".join(parts + ([f"cut {self.cut}"] if self.cut else [])) or "free events only"

    def events(self, member: Member) -> Iterator[tuple[str, str]]:
        """Yield the kind and the command of each event that can happen at a member, apart from deliveries."""
        number = str(member.id)
        for kind, command in _events(member, self.steps):
            if kind == FREE or (kind in self.limits and number in self._only.get(kind, [number])):
                name, *arguments = command.split()
                yield kind, " ".join([name, number, *arguments])


def _events(member: Member, steps: tuple[str, ...]) -> Iterator[tuple[str, str]]:
    node = member.node
    if member.writes:
        yield FREE, "sync 1"
    if member.to_apply:
        yield FREE, "apply 1"
    if len(member.to_apply) > 1:
        yield FREE, "apply"
    if member.needs_fetch:
        yield FREE, "fetch"
    if member.checkpoint and member.checkpoint.index <= node.durably_applied_index:
        yield FREE, "compact"
    if not member.takes_readies:
        yield FREE, "ready"
        for admitted in range(node.committed_index - node.raft.log.handed_out):
            yield FREE, f"ready {admitted}"
    yield "elections", "campaign"
    yield "ticks", "tick"
    if node.leader not in (NOBODY, member.id):
        yield "lost_leaders", "forget"
    if not member.syncs:
        yield "disk_probes", "probe_disk"
    context = next(number for number in count(1) if number not in member.pending_reads)
    yield "reads", f"read {context}"
    yield "waiting_reads", f"read {context} wait"
    for writes_kept in range(len(member.writes) + 1):
        yield "crashes", f"restart {writes_kept or ''}"
    others = node.configuration.all_voters - {member.id}
    if others:
        yield "discards", f"discard {min(others) if len(others) == 1 else ''}"
    snapshot = node.snapshot()
    if snapshot and snapshot.index > member.snapshot.index and not member.checkpoint:
        yield "checkpoints", "checkpoint"
        if snapshot.index <= node.durably_applied_index:
            yield "compactions", "compact"
            yield "compactions", f"compact {snapshot.index}"
    if node.role is Role.LEADER:
        yield from _leader_events(member, steps)


def _leader_events(member: Member, steps: tuple[str, ...]) -> Iterator[tuple[str, str]]:
    node = member.node
    yield "proposals", f"propose x{node.last_index + 1}"
    yield "urgents", f"urgent x{node.last_index + 1} x{node.last_index + 2}"
    for step in steps:
        yield "changes", f"change {step}"
    for peer, progress in node.progress.items():
        if peer != member.id:
            yield "transfers", f"transfer {peer}"
            for report in ("lost", "arrived", "progressed") if progress.mode is Mode.SNAPSHOT else ("unreachable",):
                yield "reports", f"{report} {peer}"


class Budget:
    """How many events of each kind a run has left. `after` maps each kind that may still happen to what is left then.

    There is one object for each amount, so budgets compare by identity.
    """

    def __init__(self, left: dict[str, int], total: int, known: dict[tuple, Budget]) -> None:
        self.after = {FREE: self}
        for kind in left:
            rest = {each: min(amount - (each == kind), total - 1) for each, amount in left.items()}
            rest = {each: amount for each, amount in rest.items() if amount}
            key = tuple(rest.items()), min(total - 1, sum(rest.values()))
            if key not in known:
                known[key] = Budget(rest, key[1], known)
            self.after[kind] = known[key]

    @classmethod
    def of(cls, bounds: Bounds) -> Budget:
        return cls(dict(bounds.limits), bounds.total or sum(bounds.limits.values()), {})
