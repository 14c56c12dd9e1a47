"""A batch, with its fast paths, does to the byte what `Tree.apply` does with the same commands."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.tree.test_quota import LIMITS, STATS, Q, hard, put_quota
from tests.tree.world import EPHEMERAL, Client, World, only
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.jute.records import CreateRequest, SetDataRequest
from znoded.tree.acl import OPEN_ACL
from znoded.tree.commands import HEAD, HEAD_BYTES, encode_command, encode_identities
from znoded.tree.options import TreeOptions
from znoded.tree.tables import SESSIONS
from znoded.tree.tree import Tree
from znoded.tree.znode import INT32_MAX, with_version

OWNER = (b"digest", b"owner:hash")
VERSIONS = {b"/old": INT32_MAX - 1, b"/older": -3}
PATHS = (b"/a", b"/own", b"/limited", b"/ephemeral", *VERSIONS, Q + b"/limited" + LIMITS, Q + b"/limited" + STATS)

requests = st.builds(
    SetDataRequest,
    st.sampled_from((*PATHS, b"/", b"/zz", b"/absent", b"", None)),
    st.sampled_from((b"x", b"", None, b"more than the quota", hard(data_bytes=100))),
    st.sampled_from((-1, -1, -1, 0, 1)),
)
#: Most commands are in order; others end their session, are out of their turn, or have bytes cut off or changed.
FLAWS = ("close", "attach", "repeated", "early", "stranger", "backwards", "identities", "cut", "byte")
flaws = st.sampled_from(("",) * 20 + FLAWS)
#: An unknown op stops a batch, so these bytes are left as they are.
OP_PLACES = range(32, 36)
steps = st.lists(st.tuples(st.integers(0, 1), requests, flaws, st.integers(0, 120)), min_size=5, max_size=30)


def furnished(has_quota: bool) -> tuple[Tree, list[Client]]:
    house = World(TreeOptions(enforce_quota=True, children_bytes=1024))
    owner, other = house.session(1 << 56 | 1, OWNER), house.session(1 << 56 | 2)
    for path in (b"/a", b"/zz", b"/limited", *VERSIONS):
        owner.create(path)
    owner.create(b"/own", acl=only(*OWNER))
    other.create(b"/ephemeral", flags=EPHEMERAL)
    for path, version in VERSIONS.items():
        house.tree.replace(path, with_version(house.tree.nodes[path], version))
    house.tree.created[b"/old"] = INT32_MAX - 1
    house.tree.keyspace_limit_bytes = 100_000
    if has_quota:
        put_quota(owner, b"/limited", hard(data_bytes=10))
    house.tree.take_changes()
    return house.tree, [owner, other]


def next_command(
    tree: Tree, client: Client, request: SetDataRequest | CreateRequest, flaw: str = "", place: int = 0
) -> bytes:
    session = tree.sessions.get(client.id)
    client.sequence = session.sequence if session else client.sequence
    sequence = client.sequence + {"repeated": 0, "early": 2}.get(flaw, 1)
    head = tree.zxid, client.id + (flaw == "stranger"), client.attach - (flaw == "attach"), sequence
    op = Op.SET_DATA if isinstance(request, SetDataRequest) else (Op.CREATE, Op.CREATE2)[sequence % 2]
    op = Op.CLOSE_SESSION if flaw == "close" else op
    client.sequence += 1
    record = request.encode()
    if flaw == "backwards":  # a length of the identities that leads to the record, counted from the end
        return HEAD.pack(*head, op, -HEAD_BYTES - len(record)) + record
    command = encode_command(*head, op, b"?" if flaw == "identities" else encode_identities(client.identities), record)
    if flaw == "byte" and place not in OP_PLACES:
        return command[:place] + b"\xff" + command[place + 1 :]
    return command[:place] if flaw == "cut" else command


def state_of(tree: Tree) -> tuple[Any, ...]:
    sequences = {session.id: (session.sequence, list(session.ephemerals or ())) for session in tree.sessions.values()}
    children = {path: list(paths) for path, paths in tree.children.items()}
    sizes = tree.dirty_bytes, tree.keyspace_bytes, children, dict(tree.children_bytes), dict(tree.created)
    return tree.zxid, tree.time_ms, sizes, dict(tree.nodes), dict(tree.quotas), list(tree.events), sequences


def compare(has_quota: bool, steps: list[Any]) -> None:
    (plain, clients), (fast, _) = furnished(has_quota), furnished(has_quota)
    commands, expected = [], []
    for number, *asked in steps:
        commands.append(next_command(plain, clients[number], *asked))
        expected.append((plain.apply(plain.zxid + 1, commands[-1]), state_of(plain)))

    assert [(result, state_of(fast)) for result in fast.apply_batch(fast.zxid + 1, commands)] == expected
    fast_changes, plain_changes = fast.take_changes(), plain.take_changes()
    assert fast_changes.pop(SESSIONS).items() >= plain_changes.pop(SESSIONS).items()  # one too many does no harm
    assert fast_changes == plain_changes


@settings(max_examples=400)
@given(st.booleans(), steps)
def test_results_state_events_and_history_are_those_of_apply(has_quota: bool, steps: list[Any]) -> None:
    compare(has_quota, steps)


@pytest.mark.parametrize("flaw", FLAWS)
@pytest.mark.parametrize("path", [b"/a", b"/own"])
def test_each_flaw_between_good_commands_ends_as_with_apply(path: bytes, flaw: str) -> None:
    compare(False, [(0, SetDataRequest(path, b"x", -1), each, HEAD_BYTES) for each in ("", flaw, "")])


@pytest.mark.parametrize("path", PATHS)
def test_each_kind_of_znode_ends_as_with_apply(path: bytes) -> None:
    writes = [(b"x", -1), (b"xy", -1), (b"x", 0), (None, -1), (hard(data_bytes=100), -1)]
    compare(True, [(number, SetDataRequest(path, *write)) for number in (0, 1) for write in writes])


def test_a_session_that_ended_within_the_batch_writes_no_more() -> None:
    (plain, [client, _]), (fast, _) = furnished(False), furnished(False)
    commands = []
    for flaw in ("", "close", ""):
        commands.append(next_command(plain, client, SetDataRequest(b"/a", b"x", -1), flaw))
        plain.apply(plain.zxid + 1, commands[-1])
    errors = [error for *_, error, _ in fast.apply_batch(fast.zxid + 1, commands)]
    assert errors == [ErrorCode.OK, ErrorCode.OK, ErrorCode.SESSION_EXPIRED]


@pytest.mark.parametrize("path", [b"/a", b"/own", b"/limited"])
def test_an_acl_or_a_quota_does_not_close_the_fast_path(path: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    tree, [owner, _] = furnished(has_quota=True)
    monkeypatch.delattr(Tree, "apply")
    [(*_, error, _)] = tree.apply_batch(tree.zxid + 1, [next_command(tree, owner, SetDataRequest(path, b"x", 0))])
    assert error == ErrorCode.OK


# ---- creates

NAMES = (b"n", b"m", b"", b".", b"..", b".n", b"n.", b"n\0", b"n\n", b"\x7f", "é".encode(), b"\xff", b"long" * 300)
PARENTS = (b"", b"/", b"/a", b"/a/n", b"/own", b"/ephemeral", b"/absent", b"/limited", b"/zookeeper", Q, b"/old", b"a")
creates = st.builds(
    CreateRequest,
    st.builds(b"%s/%s".__mod__, st.tuples(st.sampled_from(PARENTS), st.sampled_from(NAMES + NAMES[:2] * 6)))
    | st.sampled_from((None, b"", b"n")),
    st.sampled_from((b"x", b"x", b"", None, bytes(2000))),
    st.sampled_from((OPEN_ACL,) * 5 + (only(*OWNER), ())),
    st.sampled_from((0, 0, 0, 1, 2, 3, 4, 5, -1)),
)


@settings(max_examples=300)
@given(
    st.sampled_from((False, False, True)),
    st.lists(st.tuples(st.integers(0, 1), creates | requests, flaws, st.integers(0, 120)), min_size=5, max_size=30),
)
def test_creates_end_as_with_apply(has_quota: bool, steps: list[Any]) -> None:
    compare(has_quota, steps)


@pytest.mark.parametrize("flags", range(5))
def test_each_kind_of_parent_and_name_ends_as_with_apply(flags: int) -> None:
    paths = [parent + b"/" + name for parent in PARENTS for name in NAMES]
    compare(False, [(1, CreateRequest(path, b"x", OPEN_ACL, flags)) for path in paths * 2])


@pytest.mark.parametrize("flaw", FLAWS)
def test_each_flaw_between_good_creates_ends_as_with_apply(flaw: str) -> None:
    compare(False, [(0, CreateRequest(b"/a/n", b"x", OPEN_ACL, 2), each, HEAD_BYTES) for each in ("", flaw, "")])


def test_creates_beyond_the_keyspace_limit_end_as_with_apply() -> None:
    compare(False, [(0, CreateRequest(b"/a/n", bytes(20_000), OPEN_ACL, 2))] * 8)


@pytest.mark.parametrize("flags", range(4))
def test_a_plain_create_takes_the_fast_path(flags: int, monkeypatch: pytest.MonkeyPatch) -> None:
    tree, [owner, _] = furnished(has_quota=False)
    monkeypatch.delattr(Tree, "apply")
    command = next_command(tree, owner, CreateRequest(b"/a/n", b"x", OPEN_ACL, flags))
    [(*_, error, _)] = tree.apply_batch(tree.zxid + 1, [command])
    assert error == ErrorCode.OK
