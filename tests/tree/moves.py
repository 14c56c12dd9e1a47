"""The steps of a tenant's move, as commands to a tree."""

from __future__ import annotations

from tests.tree.world import TreeHarness
from znoded.jute.primitives import encode_strings
from znoded.tree.commands import Command
from znoded.tree.moves.commands import Step, step_command
from znoded.tree.moves.copy import Manifest, purge_batch

MOVE = 7


def step(tree: TreeHarness, op: int, **fields: object) -> int:
    """A step of the tenant's present move, unless the fields say otherwise."""
    placement = tree.raw.moves.of(b"t")
    made = Step(b"t", placement.move_id, placement.generation)._replace(**fields)
    return tree.apply(step_command(tree.now_ms, 1, op, made))[0]


def surveyed(tree: TreeHarness) -> Manifest:
    manifest = Manifest(tree.raw, b"t")
    for _ in manifest.survey():
        pass
    return manifest


def freeze(tree: TreeHarness, move_id: int = MOVE) -> None:
    assert step(tree, Command.MOVE_FREEZE, move_id=move_id, number=tree.raw.moves.of(b"t").generation + 1) == 0


def receive(source: TreeHarness, target: TreeHarness) -> int:
    here, count = source.raw.moves.of(b"t"), len(surveyed(source).paths)
    fields = {"move_id": here.move_id, "generation": here.generation + 1, "number": count}
    return step(target, Command.MOVE_RECEIVE, zxid=source.raw.zxid, lead=source.raw.jumps.lead, **fields)


def load(source: TreeHarness, target: TreeHarness) -> None:
    manifest = surveyed(source)
    while (first := target.raw.moves.of(b"t").loaded) < len(manifest.paths):
        assert step(target, Command.MOVE_LOAD, number=first, payload=manifest.piece(first)[0]) == 0
    assert surveyed(target).checksum == manifest.checksum


def purge(tree: TreeHarness) -> int:
    """The number of commands that it took."""
    count = 0
    while tree.raw.moves.of(b"t").is_unfinished:
        assert step(tree, Command.MOVE_PURGE, payload=encode_strings(purge_batch(tree.raw, b"t"))) == 0
        count += 1
    return count
