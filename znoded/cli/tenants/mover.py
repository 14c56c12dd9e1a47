"""Drives a tenant's move between two clusters. It stores nothing: each cluster records the move's phase.

    source: freeze                      release, drain              purge
    target:         receive, load, verify               activate

Release gives the tenant up, and is the point of no return. Drain waits for the tenant's lock holders to time out.
Each step carries the state that it expects, so a concurrent or late step is either correct or refused. After a
refusal, the mover rereads both clusters' records of the move: `here` (source) and `there` (target).
"""

from __future__ import annotations

import base64
from collections.abc import Callable
from typing import NamedTuple, Protocol, TypeVar

from znoded.admin.responses import moves
from znoded.admin.responses.endpoint import Endpoint
from znoded.common.units import counted
from znoded.tree.moves.copy import MAX_ITEM_BYTES
from znoded.tree.moves.state import Phase, Placement

T = TypeVar("T")

_RESUME = "run the same command without --abort to finish it"
_FORCE = "if that cluster is gone for good, or was replaced by a restore, use --abort --force"


class MoveFailed(Exception):
    """A move or an abort failed. The message says where the tenant is, and what to do."""


class StepRefused(MoveFailed):
    """A cluster rejected a step of the move."""


class Unreachable(MoveFailed):
    """A cluster did not respond to a request of a tenant's move. The request may still take effect."""


class Cluster(Protocol):
    """A client for one cluster's /tenant-move routes (see `admin/routes/moves.py`)."""

    url: str

    def call(self, endpoint: Endpoint[T], **fields: object) -> T:
        """POST `fields` to `endpoint` and return the JSON response. Raises MoveFailed or a subclass."""


class Progress(Protocol):
    """Shows the operator the progress of a tenant's move between clusters."""

    def say(self, text: str) -> None: ...

    def copied(self, done: int, total: int) -> None: ...

    def waiting(self, text: str) -> None:
        """Tell the operator what the tenant's move is waiting for, then sleep briefly."""


class View(NamedTuple):
    """What one cluster (id `cell`) reports about a tenant: how far its move has got, and what could prevent one."""

    cell: str
    obstacle: str
    placement: Placement
    has_policy: bool
    occupied: str
    zxid: int
    lead: int
    room_bytes: int
    #: The cluster was restored or recovered after the move began, so it may have lost later steps.
    is_restored: bool


def view_of(cluster: Cluster, name: str) -> View:
    """Ask a cluster for the state of tenant `name` and of its move between clusters, with a linearizable read."""
    response = cluster.call(moves.STATUS, name=name)
    return View(
        cell=response["cell"],
        obstacle=response["obstacle"],
        placement=Placement.of_json(response["placement"]),
        has_policy=response["has_policy"],
        occupied=response["occupied"],
        zxid=response["zxid"],
        lead=response["lead"],
        room_bytes=response["room_bytes"],
        is_restored=response["is_restored"],
    )


def take_step(cluster: Cluster, step: Endpoint[T], name: str, placement: Placement, **fields: object) -> T:
    """Run one `step` of a tenant's move on `cluster`. It is refused if the state `placement` is out of date."""
    return cluster.call(step, name=name, **{"move_id": placement.move_id, "generation": placement.generation, **fields})


class Mover:
    """Moves one tenant to another cluster, or resumes its move. `new_id` returns a new, positive move id."""

    def __init__(
        self, name: str, source: Cluster, target: Cluster, progress: Progress, new_id: Callable[[], int]
    ) -> None:
        self._name = name
        self._source, self._target = source, target
        self._progress = progress
        self._new_id = new_id
        self._checksum = ""

    def run(self) -> tuple[Placement, Placement]:
        """Move the tenant, and return its final state at the source and at the target cluster. Raises MoveFailed."""
        source, target = self._read_views()
        if source.cell == target.cell:
            raise MoveFailed(f"{self._source.url} and {self._target.url} are the same cluster")
        if source.placement.phase is Phase.SETTLED:
            source, target = self._begin(source, target)
        else:
            self._require_resumable(source, target)
        move_id = source.placement.move_id
        while source.placement.phase is not Phase.AWAY or not _has_arrived(source, target):
            refusal = None
            try:
                self._next_step(source, target)
            except StepRefused as refused:
                refusal = refused
            before = source.placement, target.placement
            source, target = self._read_views()
            if source.placement.move_id != move_id:
                raise MoveFailed(f"another command ended this move, and a later one of {self._name} has begun")
            if source.placement.is_aborted:
                self._abort(move_id)  # discard any data sent to the target since the abort
                raise MoveFailed(f"another command aborted the move; {self._name} stays at {self._source.url}")
            if source.placement.phase is Phase.SETTLED:
                break  # the move finished, and the source has since freed the name
            if refusal is not None and before == (source.placement, target.placement):
                raise self._give_up(source.placement, refusal)
        return source.placement, target.placement

    def _read_views(self) -> tuple[View, View]:
        return _read_views(self._name, self._source, self._target)

    def _abort(self, move_id: int) -> None:
        Aborter(self._name, self._source, self._target, self._progress).run(move_id)

    def _give_up(self, placement: Placement, refusal: StepRefused) -> MoveFailed:
        """Abort a tenant's move that cannot succeed, so that it is not left read-only. Return the error to raise."""
        if placement.phase is not Phase.FROZEN:
            return refusal
        self._abort(placement.move_id)
        return MoveFailed(f"{refusal}. The move was aborted; {self._name} stays at {self._source.url}")

    # ---- starting a move

    def _require_resumable(self, source: View, target: View) -> None:
        placement, name, url = source.placement, self._name, self._source.url
        if placement.phase in (Phase.INCOMING, Phase.DISCARDING):
            raise MoveFailed(f"{name} is being moved to {url} from {placement.peer_url}; finish or abort that first")
        if placement.phase is Phase.AWAY and (placement.is_aborted or target.placement.move_id != placement.move_id):
            raise MoveFailed(f"{name} is not at {url} any more; it was last seen at {placement.peer_url}")
        if not _is_pair(source, target):
            how = "or abort it with --abort" if placement.phase is Phase.FROZEN else f"or, {_FORCE}"
            raise MoveFailed(
                f"{name} is being moved to the cluster at {placement.peer_url}, and --to names another one; "
                f"finish that move, {how}"
            )
        if placement.phase is not Phase.AWAY:
            self._progress.say(f"resuming move {placement.move_id:016x}, which is in phase {placement.phase}")

    def _begin(self, source: View, target: View) -> tuple[View, View]:
        if _is_abandoned(source, target):
            _discard(self._name, self._target, target.placement, self._progress)
            before, (source, target) = source.placement, self._read_views()
            if source.placement != before:
                raise MoveFailed(f"another command began a move of {self._name} meanwhile; run this one again")
        self._check(source, target)
        generation = max(source.placement.generation, target.placement.generation) + 1
        fields = {"move_id": self._new_id(), "number": generation, "peer_cell": target.cell, "lead": target.lead}
        refusal = None
        try:
            take_step(self._source, moves.FREEZE, self._name, source.placement, peer_url=self._target.url, **fields)
        except StepRefused as refused:
            refusal = refused  # a second operator may have begun the same move
        before, (source, target) = source.placement, self._read_views()
        placement = source.placement
        if refusal is not None and placement == before:
            raise refusal
        is_same_move = placement.generation - placement.has_left == generation and _is_pair(source, target)
        if not is_same_move or placement.is_aborted or not (placement.has_left or placement.phase is Phase.FROZEN):
            raise MoveFailed(f"another command moved {self._name} or aborted its move meanwhile; see tenant show")
        self._progress.say(f"move {placement.move_id:016x}: writes to {self._name} are frozen at {self._source.url}")
        return source, target

    def _check(self, source: View, target: View) -> None:
        """Before writes are stopped, raise MoveFailed if the tenant cannot move, as when the target lacks room."""
        name, url = self._name, self._target.url
        for cluster, view in (self._source, source), (self._target, target):
            if view.obstacle:
                raise MoveFailed(f"the cluster at {cluster.url} cannot take part in a move: {view.obstacle}")
        if not source.has_policy and target.has_policy:
            raise MoveFailed(f"{name} is at {url}, not at {self._source.url}; are --from and --to swapped?")
        if not source.has_policy:
            raise MoveFailed(
                f"there is no tenant {name} at {self._source.url}; znoded tenant list shows its tenants, and "
                "znoded tenant set makes a top-level znode one"
            )
        if target.placement.is_unfinished:
            raise MoveFailed(
                f"{url} has an unfinished move of {name}, in phase {target.placement.phase}, with the cluster at "
                f"{target.placement.peer_url}; finish or abort that first"
            )
        if target.occupied:
            raise MoveFailed(f"{url} already has {target.occupied}; a move never overwrites, so delete that first")
        survey = self._source.call(moves.SURVEY, name=name)
        _require_small_items(survey)
        if survey["bytes"] > target.room_bytes:
            raise MoveFailed(
                f"{name} needs {survey['bytes']} bytes, and limits.keyspace_bytes or the memory leaves room for "
                f"{max(target.room_bytes, 0)} at {url}"
            )

    # ---- the steps

    def _next_step(self, source: View, target: View) -> None:
        here, there = source.placement, target.placement
        is_same_move = there.move_id == here.move_id
        if _has_arrived(source, target):
            if here.phase is Phase.FROZEN:  # the source was restored from a backup taken during the move
                take_step(self._source, moves.RELEASE, self._name, here)
            else:
                self._purge(here)
        elif is_same_move and there.is_aborted:
            raise MoveFailed(f"{self._target.url} has discarded its copy of {self._name}; run this with --abort")
        elif is_same_move and there.loaded < there.total:
            self._copy(here, there)
        elif is_same_move:
            self._switch(here, there)
        elif _is_abandoned(source, target):
            _discard(self._name, self._target, there, self._progress)
        elif here.phase is Phase.FROZEN:
            self._receive(source)
        else:
            raise MoveFailed(f"{self._target.url} has lost its copy of {self._name}; {_FORCE}")

    def _receive(self, source: View) -> None:
        here = source.placement
        survey = take_step(self._source, moves.SURVEY, self._name, here)
        _require_small_items(survey)
        fields = {"generation": here.generation + 1, "number": survey["znodes"], "zxid": source.zxid}
        peer = {"lead": source.lead, "peer_cell": source.cell, "peer_url": self._source.url}
        take_step(self._target, moves.RECEIVE, self._name, here, **fields, **peer)

    def _copy(self, here: Placement, there: Placement) -> None:
        while there.loaded < there.total:
            self._progress.copied(there.loaded, there.total)
            piece = take_step(self._source, moves.PIECE, self._name, here, number=there.loaded)
            if not piece["znodes"]:
                raise StepRefused(f"{self._source.url} has fewer znodes than it announced")
            response = take_step(
                self._target, moves.LOAD, self._name, there, number=there.loaded, payload=piece["payload"]
            )
            there = there._replace(loaded=response["placement"]["loaded"])
        self._progress.copied(there.total, there.total)

    def _switch(self, here: Placement, there: Placement) -> None:
        """Verify the target cluster's copy of the tenant, and then hand the tenant over. This takes two calls.

        In the first, the source gives the tenant up. In the second, the target makes it writable. `here` and `there`
        are the move's state at the source and at the target.
        """
        name = self._name
        expected = here.checksum if here.has_left else take_step(self._source, moves.SURVEY, name, here)["checksum"]
        if self._checksum != expected:
            self._checksum = take_step(self._target, moves.SURVEY, name, there)["checksum"]
            if self._checksum != expected:
                raise StepRefused(f"the copy at {self._target.url} differs from the tenant at {self._source.url}")
            self._progress.say(f"verified {counted(there.total, 'znode')} at {self._target.url}")
        if here.phase is Phase.FROZEN:
            take_step(self._source, moves.RELEASE, name, here, payload=base64.b64encode(expected.encode()).decode())
            self._progress.say(f"{self._source.url} has released {name}: the move can no longer be aborted")
            return
        self._drain(here)
        latest = view_of(self._source, name)
        take_step(self._target, moves.ACTIVATE, name, there, zxid=latest.zxid, lead=latest.lead)
        self._progress.say(f"{name} is writable at {self._target.url}")

    def _drain(self, here: Placement) -> None:
        """Wait until no client of the cluster that the tenant leaves can still believe that it holds a lock in it.

        That is when all sessions with ephemerals in the tenant have expired, and any delays on their locks have passed.
        """
        while here.phase is Phase.RELEASED:
            left = take_step(self._source, moves.DRAIN, self._name, here)
            if left["sessions"]:
                sessions = counted(left["sessions"], "session")
                self._progress.waiting(f"waiting for {sessions} to time out, about {left['timeout_ms'] / 1000:g} s")
            elif left["delayed_locks"]:
                self._progress.waiting(f"waiting for the lock-delay of {counted(left['delayed_locks'], 'lock')}")
            else:
                return

    def _purge(self, here: Placement) -> None:
        self._drain(here)
        self._progress.say(f"removing the old data at {self._source.url}")
        _purge(self._name, self._source, here)


class Aborter:
    """Aborts a tenant's move from the cluster `source` to the cluster `target`.

    One of them may be None, or the target unreachable, if the other's state shows that aborting is safe.
    """

    def __init__(
        self, name: str, source: Cluster | None, target: Cluster | None, progress: Progress, is_forced: bool = False
    ) -> None:
        self._name = name
        self._source, self._target = source, target
        self._progress = progress
        self._is_forced = is_forced
        #: The outcome: the records aborted at the source and at the target, and the error from an unreachable target.
        self.thawed: Placement | None = None
        self.discarded: Placement | None = None
        self.unreachable: Unreachable | None = None

    def run(self, move_id: int | None = None) -> None:
        """Abort the tenant's move with the id `move_id`, by default the one in progress. Raises MoveFailed."""
        source, target = self._read_views()
        if move_id is None:
            move_id = source.placement.move_id if source else target.placement.move_id if target else 0
        while True:
            try:
                if not self._next_step(source, target, move_id):
                    return
                source, target = self._read_views()
            except StepRefused:
                before = source and source.placement, target and target.placement
                source, target = self._read_views()
                if before == (source and source.placement, target and target.placement):
                    raise

    def _read_views(self) -> tuple[View | None, View | None]:
        if self._source is None:
            return None, None if self._target is None else view_of(self._target, self._name)
        if self._target is not None:
            try:
                return _read_views(self._name, self._source, self._target)
            except Unreachable as unreachable:
                self._target, self.unreachable = None, unreachable
        return view_of(self._source, self._name), None

    def _next_step(self, source: View | None, target: View | None, move_id: int) -> bool:
        """Make the tenant writable at its old cluster, or delete its copy at the new one. False if neither is due."""
        if source is not None and source.placement.move_id == move_id and not source.placement.is_aborted:
            if source.placement.phase is Phase.FROZEN or source.placement.has_left:
                self._abort_at_source(source, target)
                return True
            if source.placement.phase is Phase.INCOMING:
                raise MoveFailed(f"{self._name} is being moved to the cluster of --from; exchange --from and --to")
        if target is None or target.placement.phase not in (Phase.INCOMING, Phase.DISCARDING):
            return False
        there = target.placement
        if source is not None and _is_abandoned(source, target):
            self._discard(there)
        elif source is not None and (source.placement.move_id == there.move_id or source.cell == there.peer_cell):
            return False  # the copy belongs to a later move
        elif self._is_forced and (source is not None or there.move_id == move_id):
            self._discard(there)
        else:
            raise MoveFailed(
                f"the copy of {self._name} at the target comes from the cluster at {there.peer_url}; name that with "
                f"--from or, {_FORCE}"
            )
        return True

    def _abort_at_source(self, source: View, target: View | None) -> None:
        here, name = source.placement, self._name
        there = target.placement if target is not None and target.placement.move_id == here.move_id else None
        if here.phase is Phase.AWAY:
            raise MoveFailed(f"the move of {name} to {here.peer_url} is finished; to undo it, move the tenant back")
        has_arrived = target is not None and _has_arrived(source, target)
        is_receiving = there is not None and there.phase is Phase.INCOMING
        if has_arrived or here.phase is Phase.PURGING or (here.has_left and is_receiving):
            raise MoveFailed(f"the move of {name} is past the point of no return; {_RESUME}")
        if there is not None and is_receiving and source.is_restored:
            self._discard(there)  # before the thaw, because the restore may have lost a release
            return
        never_received = (
            target is not None and target.cell == here.peer_cell and target.placement.generation <= here.generation
        )
        is_certain = here.phase is Phase.FROZEN and (not source.is_restored or never_received)
        if not (is_certain or there is not None or self._is_forced):
            why = "is past the point of no return" if here.has_left else "may have gone on after this backup was taken"
            raise MoveFailed(f"the move of {name} {why}; name the cluster at {here.peer_url} with --to or, {_FORCE}")
        assert self._source is not None
        take_step(self._source, moves.THAW, name, here)
        self.thawed = here
        self._progress.say(f"{name} is writable again at {self._source.url}")

    def _discard(self, there: Placement) -> None:
        assert self._target is not None
        _discard(self._name, self._target, there, self._progress)
        self.discarded = there


def _read_views(name: str, source: Cluster, target: Cluster) -> tuple[View, View]:
    """Return the state of tenant `name` at the source and at the target cluster, as both were at one moment.

    The source is read before and after the target. That suffices, as a move's state never returns to an earlier value.
    """
    before = view_of(source, name)
    while True:
        there, after = view_of(target, name), view_of(source, name)
        if after.placement == before.placement:
            return after, there
        before = after


def _is_pair(source: View, target: View) -> bool:
    """Return whether the tenant's last move from `source` goes to `target`, even if a restore changed target's id."""
    return target.placement.move_id == source.placement.move_id or target.cell == source.placement.peer_cell


def _has_arrived(source: View, target: View) -> bool:
    """Return whether the tenant's last move from `source` made it writable at `target`, even if it has since left."""
    here, there = source.placement, target.placement
    if there.move_id == here.move_id:
        return there.phase is Phase.SETTLED and not there.is_aborted
    return here.has_left and target.cell == here.peer_cell and there.generation > here.generation


def _is_abandoned(source: View, target: View) -> bool:
    """Return whether the target cluster holds a leftover copy of the tenant, from a move that was aborted."""
    here, there = source.placement, target.placement
    if there.phase is not Phase.INCOMING:
        return there.phase is Phase.DISCARDING
    return here.generation > there.generation and (here.move_id == there.move_id or source.cell == there.peer_cell)


def _require_small_items(survey: moves.TenantSurvey) -> None:
    if survey["largest_bytes"] > MAX_ITEM_BYTES:
        raise StepRefused(
            f"{survey['largest_path']} has {survey['largest_bytes']} bytes with its path and ACL, and a move takes "
            f"znodes of at most {MAX_ITEM_BYTES}"
        )


def _discard(name: str, target: Cluster, placement: Placement, progress: Progress) -> None:
    progress.say(f"removing the copy of aborted move {placement.move_id:016x} at {target.url}")
    _purge(name, target, placement)


def _purge(name: str, cluster: Cluster, placement: Placement) -> None:
    while Placement.of_json(take_step(cluster, moves.PURGE, name, placement)["placement"]).is_unfinished:
        pass
