"""The routes through which `znoded migrate run` drives the member on its machine."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import asdict

from znoded.http.errors import bad_request, conflict
from znoded.http.route import Answer, Call
from znoded.jute.primitives import JuteError, Reader
from znoded.migrate.in_place.handover import BoardAccess, Handover
from znoded.migrate.live.control import StepRefused
from znoded.tree.migration.board import Board


class InPlace:
    """`handover` is None without `migrate.in_place`. `stop` ends the process. Boards travel in hexadecimal."""

    def __init__(self, boards: BoardAccess, handover: Handover | None, stop: Callable[[], object]) -> None:
        self._boards, self._handover, self._stop = boards, handover, stop

    async def look(self, call: Call) -> Answer:
        cluster = await self._boards.look()
        return {"cluster": cluster and asdict(cluster) | {"board": cluster.board.encode().hex()}}

    async def set_board(self, call: Call) -> Answer:
        try:
            self._boards.propose(Board.decode(Reader(bytes.fromhex(call.text("board").decode()))))
        except (ValueError, JuteError):
            raise bad_request("board must be an encoded board in hexadecimal", field="board") from None
        except StepRefused as refused:
            raise conflict(str(refused)) from None
        return {}

    async def take_ports(self, call: Call) -> Answer:
        try:
            await self._shared.take_ports()
        except StepRefused as refused:
            raise conflict(str(refused)) from None
        return {}

    async def release_ports(self, call: Call) -> Answer:
        try:
            await self._shared.release_ports()
        except StepRefused as refused:
            raise conflict(str(refused)) from None
        return {}

    async def stop(self, call: Call) -> Answer:
        if self._shared.has_ports:
            raise conflict("the member serves clients; stop it with a signal")
        self._stop()
        return {}

    @property
    def _shared(self) -> Handover:
        if self._handover is None:
            raise conflict("this member was not set up by znoded migrate run: migrate.in_place is not set")
        return self._handover
