"""Members in memory with their admin routes, as the mover sees them."""

from __future__ import annotations

import json
from itertools import count
from typing import Any

from twisted.internet.defer import ensureDeferred

from tests.admin.harness import Admin
from tests.api.harness import ApiHarness, b64
from znoded.admin.responses.endpoint import Endpoint
from znoded.admin.routes.moves import Moves
from znoded.api.reads import Reads
from znoded.api.transport.site import ApiSite
from znoded.cli.tenants.mover import Aborter, Mover, StepRefused
from znoded.daemon.server import api_backend
from znoded.tree.moves.state import Placement, tenant_of
from znoded.tree.tables import take_everything

SUPER = "super:test"
POLICY = b"/zookeeper/tenants/t"
_move_ids = count(1)


class MemoryCell(ApiHarness):
    def __init__(self, name: str, **keys: Any) -> None:
        super().__init__(**keys)
        self.url = self.cell_id = name
        self.tree = self.member.tree
        self._make_routes()

    def _make_routes(self) -> None:
        member = self.member
        moves = Moves(
            Reads(member.tree, member.availability, member.gate, self.clock),
            self.parts.moves,
            member.backend.propose,
            lambda: self.cell_id,
        )
        self.admin = Admin(moves, config=member.config, clock=self.clock, settle=self.settle)

    def post(self, route: str, body: bytes, user: str = SUPER) -> tuple[int, Any]:
        return self.admin.json(f"/tenant-move/{route}", body=body, user=user)

    def call(self, endpoint: Endpoint[Any], **fields: object) -> Any:
        status, answer = self.post(endpoint.name, json.dumps(fields).encode())
        if status == 409:
            raise StepRefused(answer["error"])
        assert status == 200, answer
        return answer

    def onboard(self, **policy: object) -> None:
        op = {"op": "put", "key": POLICY.decode(), "value": b64(json.dumps(policy).encode()), "parents": True}
        self.done("txn", {"then": [op]}, user=SUPER)
        self.done("txn", {"then": [{"op": "put", "key": "/t", "value": ""}]}, user=SUPER)

    def backup(self) -> dict[bytes, Any]:
        return take_everything(self.tree)

    def restart(self, tables: dict[bytes, Any] | None = None) -> None:
        """From the checkpoint alone. With the tables of a backup it is a restore, which makes a new cell."""
        stored = tables or self.backup()
        ensureDeferred(self.site.stop())
        self.replica.collected.clear()
        self.member.load(lambda table: [item for item in stored.get(table, {}).items() if item[1] is not None])
        if tables is not None:
            zxid, self.tree.jumps = self.tree.jumps.after_loss(self.tree.zxid, 1 << 50)
            self.tree.zxid, self.tree.base = zxid, zxid - self.replica.applied_index
            self.cell_id += " restored"
        self._make_routes()
        self.site = ApiSite(api_backend(self.parts))
        self.site.start()
        self.settle()

    @property
    def placement(self) -> Placement:
        return self.tree.moves.of(b"t")

    @property
    def znodes(self) -> dict[bytes, bytes]:
        return {path: node for path, node in self.tree.nodes.items() if tenant_of(path) == b"t" and path != POLICY}


class Report:
    """Time passes at these cells while the mover waits."""

    def __init__(self, *cells: MemoryCell) -> None:
        self.lines: list[str] = []
        self._cells = cells

    def say(self, text: str) -> None:
        self.lines.append(text)

    def copied(self, done: int, total: int) -> None:
        assert done <= total

    def waiting(self, text: str) -> None:
        self.say(text)
        assert len(self.lines) < 1000, self.lines[-1]
        for cell in self._cells:
            cell.pass_time(0.5)


class Crash(Exception):
    pass


class Until:
    """A cell, for a command that crashes instead of sending this request."""

    def __init__(self, cell: MemoryCell, route: str) -> None:
        self.url, self._cell, self._route = cell.url, cell, route

    def call(self, endpoint: Endpoint[Any], **fields: object) -> Any:
        if endpoint.name == self._route:
            raise Crash
        return self._cell.call(endpoint, **fields)


def move(source: MemoryCell, target: MemoryCell, before: str = "") -> Report:
    """Run the command, to its end or until it would send the request `before`."""
    report = Report(source, target)
    try:
        Mover("t", Until(source, before), Until(target, before), report, _move_ids.__next__).run()
    except Crash:
        return report
    assert not before, f"no {before} was sent"
    return report


def abort(source: MemoryCell | None, target: MemoryCell | None, is_forced: bool = False) -> Aborter:
    aborter = Aborter("t", source, target, Report(), is_forced)
    aborter.run()
    return aborter
