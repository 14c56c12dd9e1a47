"""The server side of `znoded migrate run`: access to its replicated progress, and the takeover of ZooKeeper's ports."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol

from twisted.internet.defer import Deferred, DeferredLock
from twisted.internet.error import CannotListenError
from twisted.logger import Logger

from znoded.admin.listener.route import Call
from znoded.admin.responses.migration import InPlaceState
from znoded.common.feature_level import Level
from znoded.jute.primitives import JuteError, Reader
from znoded.migrate.in_place.steps import Cluster
from znoded.migrate.live.control import StepRefused
from znoded.migrate.live.routes import refusals
from znoded.net.http.errors import bad_request, conflict
from znoded.net.reactor.interface import Reactor, wall_ms
from znoded.net.tls.contexts import TlsFilesError
from znoded.server.availability import Availability
from znoded.status.rows import Empty
from znoded.tree.migration.commands import set_board
from znoded.tree.migration.state import Board, Phase
from znoded.tree.tree import Tree
from znoded.zab_raft.replica.replica import Replica
from znoded.zab_raft.storage.files import Files

log = Logger()

#: A marker file that exists in the data directory while the member owns the client ports.
PORTS_TAKEN = "client-ports-taken"
READ_TIMEOUT_S = 5.0


class BoardAccess:
    """Reads and updates the board, the replicated record of every machine's progress in the migration."""

    def __init__(self, tree: Tree, availability: Availability, replica: Replica, reactor: Reactor) -> None:
        self._tree, self._availability, self._replica, self._reactor = tree, availability, replica, reactor

    async def read_state(self) -> Cluster | None:
        """Return the migration's state by a linearizable read.

        Return None if there is no leader, or the feature level is too low for the progress of `znoded migrate run`.
        """
        if not self._availability.serving:
            return None
        if not self._replica.standalone:
            confirmed: Deferred[bool] = Deferred()
            self._replica.confirm_reads(
                lambda is_confirmed: None if confirmed.called else confirmed.callback(is_confirmed)
            )
            if not await confirmed.addTimeout(READ_TIMEOUT_S, self._reactor).addErrback(lambda _timeout: False):
                return None
        tree, migration = self._tree, self._tree.migration
        if tree.level < Level.SAFETY:
            return None
        if migration is None:
            return Cluster("none", tree.zxid, False, Board())
        is_switching = migration.phase is Phase.FOLLOWING and migration.is_holding
        phase = "switching" if is_switching else migration.phase.name.lower()
        return Cluster(phase, tree.zxid, migration.is_up, migration.board)

    def propose(self, board: Board) -> None:
        """Propose `board`, the record of how far each machine has got in the migration, to Raft. Raises StepRefused.

        Only a later `read_state` shows whether the proposal took effect.
        """
        if self._tree.migration is None or self._tree.level < Level.SAFETY:
            raise StepRefused("this cluster is not migrating, or it is held below feature level 4")
        if not (self._availability.serving and self._replica.propose([set_board(wall_ms(), board)])):
            raise StepRefused("the log takes no writes: the disk is full, or the member stops")


class SharedPorts(Protocol):
    """Listeners that can close their ports for another process to use, and reopen them."""

    def withhold(self) -> Awaitable[object]: ...

    def resume(self) -> Awaitable[object]: ...


class Handover:
    """Opens and closes the ports that the member takes over from ZooKeeper, and records on disk who owns them."""

    def __init__(
        self,
        data_dir: str,
        ports: Sequence[SharedPorts],
        send_clients_back: Callable[[], Awaitable[object]],
        files: Files,
    ) -> None:
        self.has_ports = False
        self._path = os.path.join(data_dir, PORTS_TAKEN)
        self._ports, self._send_clients_back, self._files = ports, send_clients_back, files
        self._lock = DeferredLock()

    async def start(self) -> None:
        """Keep the client ports closed until they are taken over from ZooKeeper. Call this before any port opens."""
        self.has_ports = os.path.exists(self._path)
        if not self.has_ports:
            log.info(
                "migration: the client ports stay closed until znoded migrate run hands them over. If ZooKeeper no "
                "longer has them, repeat that command, or remove migrate.in_place and restart this member"
            )
            await self._withhold()

    async def take_ports(self) -> None:
        """Open ZooKeeper's client ports, and create the file that records this for a restart. Raises StepRefused.

        If the ports are open already, the file is still written: `znoded migrate run` may have just removed it.
        """
        async with self._lock:
            try:
                for each in () if self.has_ports else self._ports:
                    await each.resume()
                self._files.replace(self._path, b"")
            except (CannotListenError, TlsFilesError, OSError) as error:
                if not self.has_ports:
                    await self._withhold()
                raise StepRefused(f"the member cannot take over ZooKeeper's ports: {error}") from error
            self.has_ports = True

    async def release_ports(self) -> None:
        """Close the client ports, also for later starts, and all connections. Raises StepRefused on a disk error."""
        async with self._lock:
            if not self.has_ports:
                return
            try:
                self._files.remove(self._path)
                self._files.sync_directory(os.path.dirname(self._path))
            except OSError as error:
                raise StepRefused(f"the member cannot remove {self._path}: {error.strerror}") from error
            await self._withhold()
            await self._send_clients_back()
            self.has_ports = False

    async def _withhold(self) -> None:
        for each in self._ports:
            await each.withhold()


# ---- the routes through which `znoded migrate run` drives the member


class InPlace:
    """Handlers for the admin routes under /migration/in-place/, through which `znoded migrate run` drives a member.

    The board, the replicated record of every machine's progress, is sent in hexadecimal. `handover` opens and closes
    the client ports, and is None unless `migrate.in_place` is set. `stop` ends the process.
    """

    def __init__(self, boards: BoardAccess, handover: Handover | None, stop: Callable[[], object]) -> None:
        self._boards, self._handover, self._stop = boards, handover, stop

    async def read_state(self, call: Call) -> InPlaceState:
        if (cluster := await self._boards.read_state()) is None:
            return {"cluster": None}
        board = cluster.board.encode().hex()
        return {
            "cluster": {"phase": cluster.phase, "zxid": cluster.zxid, "is_linked": cluster.is_linked, "board": board}
        }

    async def set_board(self, call: Call) -> Empty:
        try:
            board = Board.decode(Reader(bytes.fromhex(call.text("board").decode())))
        except (ValueError, JuteError):
            raise bad_request("board must be an encoded board in hexadecimal", field="board") from None
        with refusals():
            self._boards.propose(board)
        return {}

    async def take_ports(self, call: Call) -> Empty:
        with refusals():
            await self._shared.take_ports()
        return {}

    async def release_ports(self, call: Call) -> Empty:
        with refusals():
            await self._shared.release_ports()
        return {}

    async def stop(self, call: Call) -> Empty:
        if self._shared.has_ports:
            raise conflict("the member serves clients; stop it with a signal")
        self._stop()
        return {}

    @property
    def _shared(self) -> Handover:
        if self._handover is None:
            raise conflict("this member was not set up by znoded migrate run: migrate.in_place is not set")
        return self._handover
