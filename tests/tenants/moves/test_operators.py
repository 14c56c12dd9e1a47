"""What a move refuses, and how it ends after a wrong address, a lost cell or a restore."""

from __future__ import annotations

import json

import pytest

from tests.tenants.moves.cells import MemoryCell, abort, move
from znoded.cli.tenants import mover
from znoded.cli.tenants.mover import MoveFailed
from znoded.common.feature_level import Level
from znoded.migrate.files.exporter import requirements, why_not_exportable
from znoded.tenants.metrics import tenant_metrics
from znoded.tree.migration.state import Migration
from znoded.tree.migration.state import Phase as MigrationPhase
from znoded.tree.moves.state import NEVER_MOVED, Phase

pytestmark = pytest.mark.tier("ci")


@pytest.fixture
def source() -> MemoryCell:
    source = MemoryCell("A")
    source.onboard()
    source.put("/t/a", bytes(200_000))
    return source


@pytest.fixture
def target() -> MemoryCell:
    return MemoryCell("B")


def is_writable(cell: MemoryCell) -> bool:
    return cell.ask("txn", {"then": [{"op": "set", "key": "/t/a", "value": ""}]})[0] == 200


OBSTACLES = {
    "are the same cluster": lambda source, target: setattr(target, "cell_id", source.cell_id),
    "B already has /t;": lambda source, target: target.put("/t"),
    "leaves room for": lambda source, target: setattr(target.tree, "keyspace_limit_bytes", 100_000),
    "A cannot .* feature level 2": lambda source, target: setattr(source.tree, "level", Level.ONE_ENGINE),
    "B cannot .* feature level 2": lambda source, target: setattr(target.tree, "level", Level.ONE_ENGINE),
    "B cannot .* live migration": lambda source, target: setattr(
        target.tree, "migration", Migration(MigrationPhase.OWN)
    ),
    "no tenant t at A": lambda source, target: source.tree.tenants.by_name.clear(),
}


@pytest.mark.parametrize("message", OBSTACLES)
def test_a_move_that_cannot_succeed_freezes_nothing(source: MemoryCell, target: MemoryCell, message: str) -> None:
    OBSTACLES[message](source, target)
    with pytest.raises(MoveFailed, match=message):
        move(source, target)
    assert source.placement == target.placement == NEVER_MOVED


def test_swapped_addresses_are_named_as_the_mistake(source: MemoryCell, target: MemoryCell) -> None:
    with pytest.raises(MoveFailed, match="t is at A, not at B; are --from and --to swapped"):
        move(target, source)
    assert source.placement == target.placement == NEVER_MOVED


def test_a_znode_that_fits_no_command_is_named(source, target, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mover, "MAX_ITEM_BYTES", 100_000)
    with pytest.raises(MoveFailed, match="/t/a has 200"):
        move(source, target)
    assert source.placement == NEVER_MOVED


def test_no_command_reaches_the_log_below_level_3(target: MemoryCell) -> None:
    target.tree.level, zxid = Level.ONE_ENGINE, target.tree.zxid
    assert target.post("receive", b'{"name": "t", "generation": 2}')[0] == 409
    assert target.tree.zxid == zxid


def damage(cell: MemoryCell) -> None:
    cell.tree.nodes[b"/t/a"] = cell.tree.nodes[b"/t/a"].replace(bytes(99), b"x" * 99, 1)


SURPRISES = {
    "already has /t": ("receive", lambda target: target.put("/t")),
    "does not fit within": ("load", lambda target: setattr(target.tree, "keyspace_limit_bytes", 100_000)),
    "differs from the tenant": ("release", lambda target: (damage(target), target.restart())),
}


@pytest.mark.parametrize("message", SURPRISES)
def test_a_move_that_fails_half_way_aborts_itself(source: MemoryCell, target: MemoryCell, message: str) -> None:
    before, surprise = SURPRISES[message]
    move(source, target, before)
    surprise(target)
    with pytest.raises(MoveFailed, match=f"{message}.* The move was aborted"):
        move(source, target)
    assert is_writable(source)
    assert (target.placement.phase, b"/t/a" in target.tree.nodes) == (Phase.SETTLED, False)


def test_a_wrong_address_changes_nothing(source: MemoryCell, target: MemoryCell) -> None:
    third = MemoryCell("C")
    move(source, target, before="activate")
    placements = source.placement, target.placement
    for act, message in (
        (lambda: move(source, third), "--to names another one"),
        (lambda: move(target, source), "is being moved to B from A"),
        (lambda: abort(target, source), "exchange --from and --to"),
        (lambda: abort(third, target), "comes from the cluster at A"),
        (lambda: abort(source, third), "past the point of no return"),
        (lambda: abort(source, target, is_forced=True), "past the point of no return"),
    ):
        with pytest.raises(MoveFailed, match=message):
            act()
    assert (source.placement, target.placement, third.placement) == (*placements, NEVER_MOVED)
    move(source, target)
    with pytest.raises(MoveFailed, match="not at A any more; it was last seen at B"):
        move(source, third)


def test_an_abort_needs_no_target_and_the_next_move_cleans_up(source: MemoryCell, target: MemoryCell) -> None:
    move(source, target, before="release")
    assert abort(source, None).thawed
    source.put("/t/a", b"newer")
    move(source, target)
    assert b"newer" in target.tree.nodes[b"/t/a"]


def test_force_takes_the_tenant_back_from_a_lost_target(source: MemoryCell, target: MemoryCell) -> None:
    move(source, target, before="activate")
    with pytest.raises(MoveFailed, match="--abort --force"):
        abort(source, None)
    abort(source, None, is_forced=True)
    assert is_writable(source)
    assert abort(None, target, is_forced=True).discarded
    assert target.znodes == {}


@pytest.mark.parametrize("before", ["receive", "release", "activate"])
def test_a_source_restored_from_the_middle_does_not_become_a_second_copy(source, target, before: str) -> None:
    move(source, target, before)
    backup = source.backup()
    move(source, target)
    source.restart(backup)
    assert not is_writable(source)
    for other in None, target:
        with pytest.raises(MoveFailed, match=r"point of no return|may have gone on"):
            abort(source, other)
    move(source, target)
    assert (source.placement.phase, source.znodes, is_writable(target)) == (Phase.AWAY, {}, True)


@pytest.mark.parametrize("before", ["receive", "release"])
def test_a_restored_source_aborts_a_move_that_never_went_on(source, target, before: str) -> None:
    move(source, target, before)
    source.restart(source.backup())
    abort(source, target)
    assert (is_writable(source), target.znodes) == (True, {})


@pytest.mark.parametrize(("backed_up", "lost"), [("load", "activate"), ("release", "")])
def test_a_target_restored_from_the_middle_finishes(source, target, backed_up: str, lost: str) -> None:
    znodes = source.znodes
    move(source, target, backed_up)
    backup = target.backup()
    move(source, target, lost)
    target.restart(backup)
    assert not is_writable(target)
    move(source, target)
    assert (target.znodes, is_writable(target)) == (znodes, True)


def test_a_metric_counts_unfinished_moves(source: MemoryCell, target: MemoryCell) -> None:
    def moving(cell: MemoryCell) -> list[float]:
        return [
            metric.value
            for metric in tenant_metrics(cell.member.tree, cell.parts.tenancy)
            if metric.name == "tenants_moving"
        ]

    move(source, target, before="activate")
    assert moving(source) == moving(target) == [1]
    move(source, target)
    assert moving(source) == moving(target) == [0]


def test_an_export_waits_for_the_move(source: MemoryCell, target: MemoryCell) -> None:
    move(source, target, before="release")
    assert all("is unfinished" in why_not_exportable(cell.tree) for cell in (source, target))
    move(source, target)
    assert why_not_exportable(source.tree) == why_not_exportable(target.tree) == ""
    assert any("moved away" in line for line in requirements(source.tree))


@pytest.mark.parametrize(
    "body",
    ["", "[]", {}, {"name": 1}, {"name": "a/b"}, {"name": "\ud800"}, {"name": "t", "zxid": -1}]
    + [{"name": "t", key: value} for key in ("number", "payload", "peer_url") for value in ([], 1.5, None)],
    ids=ascii,
)
def test_a_bad_body_is_a_bad_request(target: MemoryCell, body: object) -> None:
    assert target.post("receive", (body if isinstance(body, str) else json.dumps(body)).encode())[0] == 400


def test_only_operators_get_in_or_send_large_bodies(source: MemoryCell) -> None:
    for route in "status", "piece", "freeze":
        assert [source.post(route, b'{"name": "t"}', user)[0] for user in ("", "ann:pw")] == [401, 403]
    assert source.post("load", bytes(100_000), "ann:pw")[0] == 413
    assert source.post("load", bytes(13 << 20))[0] == 413
