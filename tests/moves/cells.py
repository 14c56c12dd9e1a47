"""Members in memory with their admin routes, as the mover sees them."""

from __future__ import annotations

import json
from itertools import count
from types import SimpleNamespace
from typing import Any

from twisted.internet.defer import ensureDeferred
from twisted.web.resource import Resource

from tests.api.harness import ApiHouse, HttpClient, b64
from znoded.access.operator import OperatorAccess
from znoded.admin.login import Login
from znoded.admin.site import AdminSite
from znoded.admin.tenant_moves import TenantMoveRoutes
from znoded.api.site import ApiSite
from znoded.cli.mover import Aborter, Mover, StepRefused
from znoded.tree.moves.state import Placement, tenant_of
from znoded.tree.tables import take_everything

SUPER = "super:test"
POLICY = b"/zookeeper/tenants/t"
_move_ids = count(1)


class MemoryCell(ApiHouse):
    def __init__(self, name: str, **keys: Any) -> None:
        super().__init__(**keys)
        self.url = self.cell_id = name
        self.tree = self.member.tree
        self._make_routes()

    def _make_routes(self) -> None:
        access, root = OperatorAccess(None, self.member.config.auth), Resource()
        root.putChild(b"tenant-move", TenantMoveRoutes(self.member, self.clock, access, lambda: self.cell_id))
        self.admin = AdminSite(root, self.clock, "admin", 48)
        self.admin.login = Login(self.member.config, access)

    def post(self, route: str, body: bytes, user: str = SUPER) -> tuple[int, Any]:
        client = HttpClient(SimpleNamespace(site=self.admin), "127.0.0.1", "127.0.0.1")
        client.send(f"/tenant-move/{route}", body=body, user=user, headers={"Host": "localhost"})
        self.settle()
        head = client.transport.value().partition(b"\r\n\r\n")[0]
        answer = (int(head.split()[1]), json.loads(client.text())) if b"chunked" in head else client.answer()
        client.drop()
        return answer

    def call(self, route: str, **fields: object) -> Any:
        status, answer = self.post(route, json.dumps(fields).encode())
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
        self.site = ApiSite(self.member, self.clock)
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

    def call(self, route: str, **fields: object) -> Any:
        if route == self._route:
            raise Crash
        return self._cell.call(route, **fields)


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
