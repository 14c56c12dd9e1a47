"""What a leader makes of a reconfig, in ZooKeeper's order of checks and with its codes (protocol.md 3 and 12)."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from tests.tree.world import Client, TreeHarness
from tests.zab_raft.membership.samples import THREE, member
from znoded.config import parse
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.jute.primitives import JuteError
from znoded.jute.records import ReconfigRequest
from znoded.member.membership import (
    ReconfigPlanner,
    configured_membership,
    members_report,
    show_membership_command,
)
from znoded.tree.commands import encode_command, encode_identities
from znoded.tree.options import TreeOptions
from znoded.tree.reconfig import BY_TOKEN, original
from znoded.zab_raft.core import errors
from znoded.zab_raft.core.conf_change import ConfChange, Step, StepKind
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.membership.changes import MemberStatus, statuses
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.server_lines import Member, Role
from znoded.zab_raft.replica.machine import Refusal
from znoded.zab_raft.replica.options import bootstrap_table

VOTERS = THREE.configuration
SUPER = (b"super", b"")
ANYONE = (b"ip", b"127.0.0.1")
OBSERVER = b"server.9=127.0.0.1:1:2:observer;127.0.0.1:3"


class Cell:
    """A leader's tree, and the session of a client."""

    def __init__(self, membership: Membership = THREE, options: TreeOptions = TreeOptions(reconfig=True)) -> None:
        self.tree = TreeHarness(options)
        self.tree.raw.membership = membership.encode()
        assert self.tree.apply(show_membership_command(self.tree.raw, self.tree.now_ms)) == (0, b"")
        self.client: Client = self.tree.session(0x100, SUPER)
        self.configuration: Configuration = membership.configuration

    @property
    def membership(self) -> Membership:
        return Membership.decode(self.tree.raw.membership)

    def plan(
        self,
        joining: bytes | None = None,
        leaving: bytes | None = None,
        new_members: bytes | None = None,
        *,
        config_id: int = -1,
        identity: tuple[bytes, bytes] = SUPER,
    ) -> ConfChange | bytes:
        record = ReconfigRequest(joining, leaving, new_members, config_id).encode()
        self.client.sequence += 1
        self.command = encode_command(
            self.tree.now_ms,
            self.client.id,
            self.client.attach,
            self.client.sequence,
            Op.RECONFIG,
            encode_identities([identity]),
            record,
        )
        plan = self.planner.plan_change(self.command)
        return plan if isinstance(plan, bytes) else plan.change

    @property
    def planner(self):
        return ReconfigPlanner(self.tree.raw, lambda: self.configuration, lambda: True)

    def reconfig(self, *request: bytes | None, config_id: int = -1, identity: tuple[bytes, bytes] = SUPER) -> int:
        """The error that the client gets."""
        plan = self.plan(*request, config_id=config_id, identity=identity)
        decided = plan.context if isinstance(plan, ConfChange) else plan
        assert original(decided) == self.command
        return self.tree.apply(decided)[0]

    def lines(self) -> list[str]:
        return (self.tree.data(b"/zookeeper/config") or b"").decode().split("\n")


@pytest.fixture
def cell() -> Cell:
    return Cell()


def test_an_observer_joins_and_leaves(cell: Cell) -> None:
    before = cell.lines()[:-1]
    plan = cell.plan(OBSERVER)
    assert isinstance(plan, ConfChange)
    assert plan.steps == (Step(StepKind.ADD_LEARNER, 4),)
    assert cell.tree.apply(plan.context)[0] == ErrorCode.OK
    assert cell.lines() == [*before, OBSERVER.decode(), f"version={cell.tree.raw.zxid:x}"]
    assert cell.membership.raft_id(9) == 4
    cell.configuration = Configuration.of([1, 2, 3], [4])
    plan = cell.plan(None, b"9")
    assert isinstance(plan, ConfChange)
    assert plan.steps == (Step(StepKind.REMOVE, 4),)
    assert cell.tree.apply(plan.context)[0] == ErrorCode.OK
    assert cell.lines()[:-1] == before


def test_a_whole_list_takes_the_place_of_joining_and_leaving(cell: Cell) -> None:
    text = "\n".join(cell.lines()[:2]).encode()
    plan = cell.plan(OBSERVER, b"1", text)
    assert isinstance(plan, ConfChange)
    assert plan.steps == (Step(StepKind.REMOVE, 3),)


def test_the_text_that_is_shown_is_taken_as_a_whole_list(cell: Cell) -> None:
    text = "\n".join(cell.lines()).encode()
    assert cell.reconfig(None, None, text, config_id=cell.tree.raw.config_version) == ErrorCode.OK
    assert cell.lines()[:-1] == text.decode().split("\n")[:-1]


@pytest.mark.parametrize("request_", [(None, None, None), (b"", b"", None), (None, b"77", None)])
def test_nothing_asked_for_succeeds_and_moves_the_version(cell: Cell, request_: tuple[bytes | None, ...]) -> None:
    before = cell.lines()
    assert cell.reconfig(*request_) == ErrorCode.OK
    assert cell.lines()[:-1] == before[:-1]
    assert cell.lines()[-1] != before[-1]


@pytest.mark.parametrize(
    ("request_", "err"),
    [
        ((b"some thing", None, None), ErrorCode.BAD_ARGUMENTS),
        ((b"server.9=a:1:2", None, None), ErrorCode.BAD_ARGUMENTS),
        ((b"server.9=a:1:2:observer;host1:2181", None, None), ErrorCode.BAD_ARGUMENTS),
        ((b"server.9=\xff:1:2;3", None, None), ErrorCode.BAD_ARGUMENTS),
        ((None, None, b"group.1=1:2"), ErrorCode.BAD_ARGUMENTS),
        ((None, None, b""), ErrorCode.BAD_ARGUMENTS),
        ((None, b"1,2,3", None), ErrorCode.BAD_ARGUMENTS),
        ((b"server.255=a:1:2;3", None, None), ErrorCode.BAD_ARGUMENTS),
        ((b"server.-1=a:1:2;3", None, None), ErrorCode.BAD_ARGUMENTS),
        ((None, b"x", None), ErrorCode.MARSHALLING_ERROR),
        ((b"server.x=a:1:2;3", None, None), ErrorCode.MARSHALLING_ERROR),
    ],
)
def test_what_cannot_be_is_refused(cell: Cell, request_: tuple[bytes | None, ...], err: ErrorCode) -> None:
    before = cell.lines()
    assert cell.reconfig(*request_) == err
    assert cell.lines() == before


def test_the_checks_come_in_zookeepers_order(cell: Cell) -> None:
    worst = {"config_id": 99, "identity": ANYONE}
    disabled = Cell(options=TreeOptions())
    assert disabled.reconfig(b"some thing", **worst) == ErrorCode.RECONFIG_DISABLED  # type: ignore[arg-type]
    joint = Configuration(frozenset((1, 2)), frozenset((1, 2, 3)), auto_leave=True, highest_id=3)
    cell.configuration, before = joint, cell.configuration
    assert cell.reconfig(b"some thing", **worst) == ErrorCode.RECONFIG_IN_PROGRESS  # type: ignore[arg-type]
    cell.configuration = before
    assert cell.reconfig(b"some thing", **worst) == ErrorCode.BAD_VERSION  # type: ignore[arg-type]
    assert cell.reconfig(b"some thing", identity=ANYONE) == ErrorCode.BAD_ARGUMENTS
    assert cell.reconfig(b"server.999=a:1:2;3", identity=ANYONE) == ErrorCode.NO_AUTH
    assert cell.reconfig(b"server.999=a:1:2;3") == ErrorCode.BAD_ARGUMENTS


def test_one_member_grows_to_three_and_back(cell: Cell) -> None:
    cell = Cell(Membership.initial([member(1)]))
    plan = cell.plan(b"server.2=b:2888:3888;b:2181,server.3=c:2888:3888;c:2181")
    assert isinstance(plan, ConfChange)
    assert plan.steps == (Step(StepKind.ADD_LEARNER, 2), Step(StepKind.ADD_LEARNER, 3))
    assert cell.tree.apply(plan.context)[0] == ErrorCode.OK
    assert [line.split(":")[-2].partition(";")[0] for line in cell.lines()[:-1]] == ["participant"] * 3
    cell.configuration = cell.membership.configuration
    assert cell.reconfig(None, b"2,3") == ErrorCode.OK


def test_a_member_that_is_alone_cannot_become_a_learner() -> None:
    cell = Cell(Membership.initial([member(1), member(2, Role.LEARNER)]))
    assert cell.reconfig(b"server.1=a:1:2:observer;3") == ErrorCode.BAD_ARGUMENTS


def test_a_repeat_is_not_planned_again(cell: Cell) -> None:
    plan = cell.plan(OBSERVER)
    assert isinstance(plan, ConfChange)
    cell.tree.apply(plan.context)
    again = cell.planner.plan_change(cell.command)
    assert isinstance(again, bytes)
    assert cell.tree.apply(again)[0] == ErrorCode.SESSION_MOVED


def test_before_the_first_leader_has_spoken_a_change_has_to_wait(cell: Cell) -> None:
    cell.tree.raw.membership = b""
    assert cell.reconfig(OBSERVER) == ErrorCode.RECONFIG_IN_PROGRESS


def test_what_the_core_refuses_has_a_code_too(cell: Cell) -> None:
    for refusal, err in (
        (Refusal.PENDING, ErrorCode.RECONFIG_IN_PROGRESS),
        (Refusal.NO_QUORUM, ErrorCode.NEW_CONFIG_NO_QUORUM),
        (Refusal.IMPOSSIBLE, ErrorCode.BAD_ARGUMENTS),
    ):
        cell.plan(OBSERVER)
        assert cell.planner.refused_change(cell.command, refusal) == cell.planner.refused_change(cell.command, refusal)
        assert cell.tree.apply(cell.planner.refused_change(cell.command, refusal))[0] == err


def test_undecodable_requests_are_marshalling_errors(cell: Cell) -> None:
    cell.plan(OBSERVER)
    plan = cell.planner.plan_change(cell.command[:-1])
    assert isinstance(plan, bytes)
    assert cell.tree.apply(plan)[0] == ErrorCode.MARSHALLING_ERROR


def test_bytes_that_are_no_command_are_a_jute_error(cell: Cell) -> None:
    with pytest.raises(JuteError):
        cell.planner.plan_change(b"short")


class TwoOfThree:
    """What the replica of a member that follows knows."""

    leader = 2
    term = 7
    lost_files = ""

    def members(self) -> list[MemberStatus]:
        return statuses(THREE, VOTERS, {}, 0, 2, lambda raft_id: raft_id != 3)


def test_what_is_known_of_the_cell_can_be_told_as_json() -> None:
    report = json.loads(json.dumps(members_report(parse({}), TwoOfThree())))
    assert (report["member"], report["leader"], report["term"]) == (1, 2, 7)
    assert [(each["number"], each["leads"], each["blocks"]) for each in report["members"]] == [
        (1, False, ""),
        (2, True, ""),
        (3, False, "not connected"),
    ]


def test_the_own_file_gives_the_zone_only_of_a_member_that_has_not_reported() -> None:
    class Reporting(TwoOfThree):
        def members(self) -> list[MemberStatus]:
            first, second, third = super().members()
            return [replace(first, zone="reported", priority=0), replace(second, priority=100), third]

    config = parse({"cluster": {"members": {each: {"peer": f"zk{each}:2888", "zone": "listed"} for each in "123"}}})
    assert [each["zone"] for each in members_report(config, Reporting())["members"]] == ["reported", "", "listed"]


def test_of_a_cell_that_was_not_entered_nothing_is_told_but_why() -> None:
    class Waiting(TwoOfThree):
        def members(self) -> list[MemberStatus]:
            raise errors.Refused(errors.Reason.NO_LEADER, "it waits")

    assert members_report(parse({}), Waiting()) == {
        "error": "no leader is known: it waits; its log names the members that it is waiting for"
    }


def test_a_cell_begins_with_the_configured_members() -> None:
    config = parse(
        {
            "cluster": {
                "members": {
                    "1": {"peer": "a:2888", "client": "a:2181"},
                    "2": {"peer": "b:2888", "client": "", "role": "learner"},
                }
            }
        }
    )
    membership = configured_membership(config)
    assert membership == Membership.initial([Member(1, "a:2888", "a:2181"), Member(2, "b:2888", "", Role.LEARNER)])
    table = bootstrap_table(membership)
    assert table.voters == {1}
    assert table.addresses == {1: "a:2888", 2: "b:2888"}
    assert table.digest == bootstrap_table(configured_membership(config)).digest
    assert table.digest != bootstrap_table(THREE).digest


def test_the_membership_is_decoded_when_the_tree_has_another(cell: Cell) -> None:
    known = cell.planner
    assert known.membership == THREE
    assert known.membership is known.membership
    cell.reconfig(OBSERVER)
    assert known.membership.raft_id(9) == 4
    known.bootstrap(THREE)
    assert known.membership == THREE


def test_only_an_operator_changes_the_members_while_reconfig_is_off() -> None:
    cell = Cell(options=TreeOptions(reconfig=False))
    assert cell.reconfig(OBSERVER) == ErrorCode.RECONFIG_DISABLED
    cell.tree.raw.acls.pop(b"/zookeeper/config")  # the test's identity is not the superuser too
    assert cell.reconfig(OBSERVER.partition(b";")[0], identity=BY_TOKEN) == ErrorCode.OK
    assert cell.membership.by_number[9].client == ""


@pytest.mark.parametrize("line", [b"server.0=a:1:2;3", b"server.4=shop_zk_4:1:2;3"])
def test_number_zero_and_underscores_are_taken(cell: Cell, line: bytes) -> None:
    assert cell.reconfig(line) == ErrorCode.OK
    assert len(cell.membership.members) == 4
