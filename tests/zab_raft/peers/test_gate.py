"""Whom a member accepts."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from znoded.zab_raft.causes import Cause, cause_of
from znoded.zab_raft.errors import DirectoryError
from znoded.zab_raft.peers.gate import Gate
from znoded.zab_raft.peers.handshake import Hello, Purpose
from znoded.zab_raft.peers.holders import Holders
from znoded.zab_raft.peers.identity import NO_CLUSTER, NO_RAFT_ID, Identity, successor_id
from znoded.zab_raft.peers.incarnations import Incarnations
from znoded.zab_raft.peers.levels import Levels
from znoded.zab_raft.storage.files import Files

CELL = bytes(range(16))
OWN = Identity(CELL, 1, 1, b"1" * 16)
OTHER = Identity(CELL, 2, 2, b"2" * 16)
BLANK = Identity(NO_CLUSTER, 2, NO_RAFT_ID, b"2" * 16)


@pytest.fixture
def gate(tmp_path: Path) -> Gate:
    gate = Gate(OWN, "first:2888", b"", holders=Holders(float), incarnations=Incarnations(str(tmp_path)))
    gate.members = {1: (1, "first:2888"), 2: (2, "second:2888"), 5: (4, "fourth:2888")}
    gate.highest_id = 5
    return gate


def hello(identity: Identity, purpose: Purpose = Purpose.FRAMES, to: int = 1) -> Hello:
    return Hello(purpose, identity, to, "", Levels().versions, bytes(32))


def test_a_member_is_accepted_on_either_side(gate: Gate) -> None:
    assert gate.why_not_dialler(hello(OTHER)) == ""
    assert gate.why_not_acceptor(OTHER, 2, 2) == ""


@pytest.mark.parametrize(
    ("other", "reason"),
    [
        (replace(OTHER, cell=bytes(15) + b"1"), "belongs to cluster"),
        (BLANK, "member 2 has not joined a cluster yet"),
        (replace(OTHER, raft_id=1), "has the raft id of member 1"),
        (replace(OTHER, raft_id=5), "raft id 5 belongs to member 4, not to member 2"),
        (replace(OTHER, number=3, raft_id=3), r"member 3 \(raft id 3\) was removed from the cluster"),
    ],
)
def test_others_are_not(gate: Gate, other: Identity, reason: str) -> None:
    with pytest.raises(AssertionError, match=reason):
        raise AssertionError(gate.why_not_dialler(hello(other)))


@pytest.mark.parametrize(
    ("changes", "address", "rejoins"),
    [
        ({}, "fourth:2888", True),
        ({}, "0.0.0.0:2888", True),
        ({}, "replaced-machine:2888", False),
        ({"raft_id": 5}, "fourth:2888", False),
        ({"raft_id": 6}, "fourth:2888", False),
        ({"number": 3}, "fourth:2888", False),
        ({"cell": bytes(15) + b"1"}, "fourth:2888", False),
    ],
)
def test_only_a_removed_member_that_was_added_again_is_told_to_rejoin(
    gate: Gate, changes: dict, address: str, rejoins: bool
) -> None:
    fourth = replace(Identity(CELL, 4, 4, b"4" * 16), **changes)
    assert (cause_of(gate.why_not_dialler(hello(fourth)._replace(address=address))) is Cause.ADDED_AGAIN) == rejoins


def test_who_looks_for_another_member_is_told(gate: Gate) -> None:
    assert "it expects member 3, but this is member 1" in gate.why_not_dialler(hello(OTHER, to=3))


def test_who_is_not_whom_was_dialled_is_told(gate: Gate) -> None:
    assert "it is member 2, not member 3" in gate.why_not_acceptor(OTHER, 3, 3)
    assert "answered, but raft id 9 was expected" in gate.why_not_acceptor(OTHER, 9, 2)


def test_an_id_that_is_not_known_yet_is_accepted(gate: Gate) -> None:
    assert gate.why_not_dialler(hello(replace(OTHER, number=7, raft_id=6))) == ""


def test_a_blank_member_may_ask(gate: Gate) -> None:
    assert gate.why_not_dialler(hello(BLANK, Purpose.ENTER)) == ""


def test_a_blank_member_accepts_no_frames(gate: Gate) -> None:
    gate.identity = Identity(NO_CLUSTER, 1, NO_RAFT_ID, b"1" * 16)
    assert "member 1 has not joined a cluster yet" in gate.why_not_dialler(hello(OTHER))


def test_a_second_incarnation_of_an_id_is_refused(gate: Gate) -> None:
    assert gate.why_not_dialler(hello(OTHER)) == ""
    assert "it was lost or replaced. The leader replaces the member" in gate.why_not_dialler(
        hello(replace(OTHER, incarnation=b"x" * 16))
    )
    assert gate.why_not_dialler(hello(OTHER)) == ""


def test_what_was_refused_is_not_remembered(gate: Gate) -> None:
    gate.why_not_dialler(hello(replace(OTHER, cell=bytes(16), incarnation=b"x" * 16)))
    assert gate.why_not_dialler(hello(OTHER)) == ""


class FullDisk(Files):
    def replace(self, path: str, content: bytes) -> None:
        raise OSError("no space left")


def test_who_cannot_be_remembered_is_not_accepted(tmp_path: Path) -> None:
    gate = Gate(OWN, "", b"", holders=Holders(float), incarnations=Incarnations(str(tmp_path), FullDisk()))
    assert "cannot record the identity of member 2" in gate.why_not_dialler(hello(OTHER))


def test_a_member_that_was_never_met_is_judged_by_its_binding(tmp_path: Path) -> None:
    Incarnations(str(tmp_path)).bind({2: OTHER.incarnation})
    gate = Gate(OWN, "", b"", holders=Holders(float), incarnations=Incarnations(str(tmp_path)))
    assert "lost or replaced" in gate.why_not_dialler(hello(replace(OTHER, incarnation=b"x" * 16)))
    assert gate.why_not_dialler(hello(OTHER)) == ""


@pytest.mark.parametrize(
    ("other", "is_given_up"),
    [
        (Identity(successor_id(CELL), 2, 9, b"x" * 16), True),  # it joined the recovered cluster later
        (replace(OTHER, cell=b"c" * 16), True),  # an older version recovered it
        (Identity(b"c" * 16, 2, 2, b"x" * 16), False),
        (Identity(successor_id(CELL), 2, 3, b"x" * 16), False),  # it had been removed
    ],
)
def test_who_shows_that_the_cluster_was_given_up(gate: Gate, other: Identity, is_given_up: bool) -> None:
    reasons: list[str] = []
    gate.on_abandoned = reasons.append
    gate.why_not_dialler(hello(OTHER))
    assert "belongs to cluster" in gate.why_not_acceptor(other, 2, 2)
    assert bool(reasons) == is_given_up


def test_incarnations_outlive_the_process(tmp_path: Path) -> None:
    assert Incarnations(str(tmp_path)).admit(2, b"2" * 16)
    again = Incarnations(str(tmp_path))
    assert again.admit(2, b"2" * 16)
    assert not again.admit(2, b"3" * 16)
    assert again.admit(10, b"3" * 16)
    assert Incarnations(str(tmp_path)).admit(10, b"3" * 16)


@pytest.mark.parametrize("place", [0, 20, 40, -3])
def test_a_damaged_file_is_refused(tmp_path: Path, place: int) -> None:
    Incarnations(str(tmp_path)).admit(2, b"2" * 16)
    file = tmp_path / "peers"
    content = bytearray(file.read_bytes())
    content[place] ^= 1
    file.write_bytes(content)
    with pytest.raises(DirectoryError, match="is damaged"):
        Incarnations(str(tmp_path))
