"""The steps of a tenant's move, as commands to a tree."""

from __future__ import annotations

from tests.tree.world import World
from znoded.jute.primitives import encode_strings
from znoded.tree.commands import Command
from znoded.tree.moves.commands import Step, step_command
from znoded.tree.moves.copy import Manifest, purge_batch

MOVE = 7


def step(house: World, op: int, **fields: object) -> int:
    """A step of the tenant's present move, unless the fields say otherwise."""
    placement = house.tree.moves.of(b"t")
    made = Step(b"t", placement.move_id, placement.generation)._replace(**fields)
    return house.apply(step_command(house.now_ms, 1, op, made))[0]


def surveyed(house: World) -> Manifest:
    manifest = Manifest(house.tree, b"t")
    for _ in manifest.survey():
        pass
    return manifest


def freeze(house: World, move_id: int = MOVE) -> None:
    assert step(house, Command.MOVE_FREEZE, move_id=move_id, number=house.tree.moves.of(b"t").generation + 1) == 0


def receive(source: World, target: World) -> int:
    here, count = source.tree.moves.of(b"t"), len(surveyed(source).paths)
    fields = {"move_id": here.move_id, "generation": here.generation + 1, "number": count}
    return step(target, Command.MOVE_RECEIVE, zxid=source.tree.zxid, lead=source.tree.jumps.lead, **fields)


def load(source: World, target: World) -> None:
    manifest = surveyed(source)
    while (first := target.tree.moves.of(b"t").loaded) < len(manifest.paths):
        assert step(target, Command.MOVE_LOAD, number=first, payload=manifest.piece(first)[0]) == 0
    assert surveyed(target).checksum == manifest.checksum


def purge(house: World) -> int:
    """The number of commands that it took."""
    count = 0
    while house.tree.moves.of(b"t").is_unfinished:
        assert step(house, Command.MOVE_PURGE, payload=encode_strings(purge_batch(house.tree, b"t"))) == 0
        count += 1
    return count
