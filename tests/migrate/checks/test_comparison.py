"""The comparison with ZooKeeper's leader after a change of leader, and with every old server at `verify`."""

from __future__ import annotations

from unittest.mock import patch

import pytest
from twisted.internet.defer import Deferred, gatherResults, maybeDeferred

from tests.admin.harness import SUPER, Admin
from tests.jute.factory import frame, i4
from tests.migrate import zookeeper_files as files
from tests.migrate.checks.client_port import OldServer
from tests.migrate.checks.states import QUEUE, SECRET_ACL, item, shift, with_queue
from tests.migrate.scripted import CLIENT_PORT, LEADER
from znoded.access.viewer import Viewer
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.jute.records import Acl
from znoded.jute.txns import decode_txn
from znoded.migrate.checks import tree_walk
from znoded.migrate.checks.comparison import Comparison
from znoded.migrate.checks.named import Check
from znoded.migrate.checks.tree_walk import WINDOW_REQUESTS
from znoded.migrate.errors import quote_path
from znoded.migrate.live.control import DIGEST_CHECK_S
from znoded.migrate.live.conversation import TICK_MS
from znoded.migrate.live.packets import Kind
from znoded.migrate.live.routes import Migration
from znoded.migrate.live.status import HIDDEN
from znoded.tree.migration.state import Phase

FIRST_ITEM, SHARED_ACL = QUEUE + b"/item-0000000000", (*SECRET_ACL, Acl(1, b"world", b"anyone"))


@pytest.fixture
def cell():
    cell = with_queue()
    cell.inform(files.create(b"/secret", b"s", acl=SECRET_ACL))
    cell.inform(files.create(b"/shared", acl=SHARED_ACL))
    return cell


def lead_with(cell, **quirk):
    """Another server leads, and sends a DIFF."""
    shift(cell.state, QUEUE, **quirk)
    cell.elect()
    cell.greet()
    cell.say(Kind.DIFF, cell.state.zxid)
    cell.end_sync().inform(files.create(b"/after-%d" % cell.epoch))


def check_digest(cell):
    cell.clock.advance(DIGEST_CHECK_S)
    cell.run()


@pytest.mark.parametrize("quirk", [{"pzxid": -1}, {"pzxid": 1}, {"creates": -2, "pzxid": -4}])
def test_a_new_leader_with_other_counts_costs_one_snapshot_and_no_connection(cell, quirk):
    lead_with(cell, **quirk)
    client = cell.client(timeout_ms=40_000)
    for version in (1, 2, 3):
        check_digest(cell)
        client.send(frame(i4(-2), i4(Op.PING)))
        cell.inform(files.set_data(QUEUE, b"%d" % version, version))
    verdict = cell.step(cell.control.verify())
    assert (verdict.digest, verdict.problems) == ("different", [])
    assert verdict.notes[0].startswith("no write is lost, but ZooKeeper's leader")
    cell.step(cell.control.cutover(), cell.answer)
    assert (cell.snapshots_fetched, client.is_closed, cell.tree.created[QUEUE]) == (1, False, 3)


def test_a_write_that_is_lost_behind_a_known_difference_is_a_divergence(cell):
    lead_with(cell, pzxid=-1)
    check_digest(cell)
    cell.state.replay(decode_txn(files.txn(cell.state.zxid, *files.delete(b"/shared"), 1, 1)))
    cell.inform(files.create(b"/last"))  # the parent's pzxid shows nothing
    check_digest(cell)
    assert cell.migration.phase is Phase.DIVERGED
    assert b"ZooKeeper's leader lacks '/shared'" in cell.migration.reason


def test_a_leader_whose_counter_is_ahead_blocks_the_cutover_until_a_create(cell):
    lead_with(cell, creates=2)
    check_digest(cell)
    assert "counts 2 more creates below '/queue'" in cell.step(cell.control.status()).blockers[0]
    cell.inform(item(5))
    assert cell.step(cell.control.status()).blockers == []


def test_a_problem_that_stands_costs_ever_fewer_snapshots_and_verify_takes_a_new_one(cell):
    lead_with(cell, creates=2)

    def fetched_by(*steps):
        before = cell.snapshots_fetched
        for step in steps:
            assert "counts 2 more creates" in str(cell.step(step()))
        return cell.snapshots_fetched - before

    assert fetched_by(*[cell.control.verify] * 7) == 7  # the wait is 64 s now
    check_digest(cell)
    assert (fetched_by(*[cell.control.status] * 3), cell.snapshots_fetched) == (0, 7)
    for version in (1, 2):
        cell.inform(files.set_data(b"/shared", b"x", version))
        check_digest(cell)
    assert cell.snapshots_fetched == 8


def test_a_digest_that_no_snapshot_explains_blocks_the_cutover_and_nothing_else(cell):
    lead_with(cell, pzxid=-1)
    cell.open.remove(LEADER)
    check_digest(cell)
    assert cell.migration.is_up
    assert "was not compared with a snapshot" in cell.step(cell.control.status()).failed_checks["digest"][0]


def test_without_a_digest_the_snapshot_is_compared_before_the_cutover(cell):
    cell.say(Kind.INFORM, cell.state.zxid + 1, cell.commit(files.create(b"/old"))[:-12])
    shift(cell.state, FIRST_ITEM, mzxid=-1)
    assert "as of zxid" in cell.step(cell.control.status()).failed_checks["digest"][0]


def verified(cell, server):
    """The problems and the notes on the old server."""
    cell.open.add(CLIENT_PORT)
    cell.ports[CLIENT_PORT] = server
    verdict = cell.step(cell.control.verify())
    assert not getattr(server, "sessions", 0)
    problems = [text for check, text in verdict.problems if check is Check.OLD_SERVERS]
    return " ".join(problems), " ".join(note for note in verdict.notes if "old server 11" in note)


def unlogged(change):
    return lambda state: state.replay(decode_txn(files.txn(state.zxid, *change, 1, 1)))


def test_an_old_server_with_the_same_tree_passes(cell):
    compared = "old server 11 was compared, but for 1 znodes that need a login to be read"
    assert verified(cell, OldServer(cell.state)) == ("", compared)


def test_an_old_server_with_another_pzxid_passes_with_a_note(cell):
    server = OldServer(cell.state)
    shift(server.state, QUEUE, pzxid=-1)
    problems, notes = verified(cell, server)
    assert (problems, "has pzxid 0x300000005 at '/queue', the cluster 0x300000006" in notes) == ("", True)


@pytest.mark.parametrize(
    ("damage", "problem"),
    [
        (unlogged(files.delete(FIRST_ITEM)), "lacks '/queue/item-0000000000'"),
        (unlogged(files.create(QUEUE + b"/ghost")), "has '/queue/ghost'"),
        (unlogged(files.set_data(QUEUE, b"x", 1)), "has '/queue' as of zxid"),
        (unlogged(files.set_data(b"/secret", b"x", 1)), "has '/secret' as of zxid"),
        (unlogged(files.set_acl(QUEUE, SHARED_ACL, 1)), "changes of the ACL of '/queue'"),
        (lambda state: state.acls.pop(b"/shared"), "has another ACL of '/shared'"),
        (lambda state: state.children[QUEUE].clear(), "lacks '/queue/item-0000000000'"),
        (lambda state: shift(state, QUEUE, creates=-2), "counts 2 less creates below '/queue'"),
        (lambda state: shift(state, QUEUE, creates=1), "counts 1 more creates below '/queue'"),
        (lambda state: setattr(state, "zxid", state.zxid - 1), "behind the cluster"),
    ],
)
def test_an_old_server_that_must_not_lead_fails_the_verification(cell, damage, problem):
    server = OldServer(cell.state)
    damage(server.state)
    assert problem in verified(cell, server)[0]


def test_a_walk_that_runs_out_of_time_has_read_the_parents_and_says_what_is_left(cell):
    server = OldServer(cell.state)
    shift(server.state, QUEUE, creates=1)
    for number in range(WINDOW_REQUESTS):
        change = files.create(b"/shared/%d" % number)
        cell.inform(change)
        server.state.replay(decode_txn(files.txn(cell.state.zxid, *change, 1, 1)))

    def answer(data):
        if server.sessions:
            cell.clock.advance(TICK_MS / 1000)
        return server(data)

    with patch.object(tree_walk, "MAX_WALK_MS", 0):
        problems, notes = verified(cell, answer)
    assert ("1 more creates below '/queue'" in problems, "for which the time ran out" in notes) == (True, True)


def test_a_walk_that_breaks_off_is_repeated(cell):
    servers = [OldServer(cell.state, error=ErrorCode.SYSTEM_ERROR), OldServer(cell.state)]

    def answer(data):
        reply = servers[0](data)
        if not servers[0].sessions:
            del servers[0]
        return reply

    assert (verified(cell, answer)[0], servers) == ("", [])


def test_writes_during_the_walk_are_no_difference(cell):
    server = OldServer(cell.state)

    def answer(data):
        if not server.sessions:
            for change in (item(3), files.delete(FIRST_ITEM), files.set_data(QUEUE, b"x", 1), files.delete(b"/shared")):
                cell.inform(change)
            cell.inform(files.create(b"/shared"))
            server.state = cell.state
        return server(data)

    assert verified(cell, answer)[0] == ""


@pytest.mark.parametrize(
    ("server", "why"),
    [
        (lambda state: OldServer(state, number=101), "another server answers there"),
        (lambda state: OldServer(state, error=ErrorCode.SESSION_CLOSED_REQUIRE_AUTH), "it requires a login"),
        (lambda _state: lambda _data: b"\x15\x03\x03\x00\x02\x02\x46", "a port with TLS cannot be read"),
    ],
)
def test_an_old_server_that_cannot_be_read_is_named(cell, server, why):
    problems, notes = verified(cell, server(cell.state))
    assert (problems, "was NOT compared" in notes, why in notes) == ("", True, True)


def test_callers_that_come_during_a_walk_share_the_next_one(cell):
    dialled, servers = [], cell.follower.ensemble.servers[:1]

    def connect(address, _protocol):
        dialled.append(address)
        return Deferred()

    async def compare_at_once():
        comparison = Comparison(
            cell.tree,
            1,
            reactor=cell.clock,
            follower=None,
            connect=connect,
            offload=maybeDeferred,
            servers=lambda: servers,
        )
        return await gatherResults([comparison.with_every_server() for _ in range(5)])

    assert (len(cell.step(compare_at_once())), dialled) == (5, [CLIENT_PORT] * 2)


@pytest.mark.parametrize("route", ["/migration", "/migration/verify"])
@pytest.mark.parametrize(
    ("parent", "user", "is_named"), [("secret", "", False), ("secret", SUPER, True), ("shared", "", True)]
)
def test_an_answer_names_only_paths_that_the_caller_could_list(cell, route, parent, user, is_named):
    cell.inform(files.create(f"/{parent}/name".encode(), acl=(Acl(1, b"custom", b"x"),)))
    answer = str(Admin(Migration(cell.control), settle=lambda: cell.run(100)).json(route, user=user)[1])
    assert (f"/{parent}/name" in answer, HIDDEN in answer, "acl-schemes" in answer) == (is_named, not is_named, True)


@pytest.mark.parametrize("name", [b"a", b"it's", b"\"it's\" 'x", b"a\\", b"\xff\n", b"a" * 300])
def test_a_path_is_hidden_however_it_is_quoted(cell, name):
    anonymous = Viewer(())

    def seen(parent, viewer=anonymous):
        text = f"ZooKeeper's leader lacks {quote_path(parent + name)[:202]}, and it's \"/etc/file\""
        return cell.control.mask_paths(viewer, {"notes": [text]})["notes"][0], text

    hidden = f"ZooKeeper's leader lacks {HIDDEN}, and it's \"/etc/file\""
    assert seen(b"/secret/")[0] == seen(b"/deleted/")[0] == seen(b"/shared/", None)[0] == hidden
    assert len(set(seen(b"/shared/"))) == 1


def test_a_login_that_only_zookeeper_requires_blocks_the_cutover_until_it_is_gone(cell):
    verified(cell, OldServer(cell.state, error=ErrorCode.SESSION_CLOSED_REQUIRE_AUTH))
    cell.open.remove(CLIENT_PORT)
    assert "was seen to require a login" in str(cell.step(cell.control.verify()).problems)
    assert list(cell.step(cell.control.status()).failed_checks) == ["logins"]
    verified(cell, OldServer(cell.state))
    assert cell.step(cell.control.verify()).problems == []


def test_an_old_server_that_shows_a_protected_znode_fails_the_verification(cell):
    verified(cell, OldServer(cell.state, skips_acls=True))
    assert "was seen to skip ACLs" in str(cell.step(cell.control.verify()).problems)
