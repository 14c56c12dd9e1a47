"""Reconfig and /zookeeper/config: what the tree shows of the members, and what it refuses before a leader plans."""

from __future__ import annotations

import pytest

from tests.jute.factory import i4, i8, string
from tests.tree.tables import Checkpoint, state
from tests.tree.world import CHANGED, Client, TreeHarness, world
from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.ops import Op, Perm
from znoded.jute.primitives import JuteError
from znoded.jute.records import ReconfigRequest
from znoded.tree.commands import Command, encode_command, encode_identities
from znoded.tree.options import TreeOptions
from znoded.tree.proposals import accepted_reconfig, new_membership, refused_reconfig
from znoded.tree.reconfig import CONFIG, CheckedReconfig, check_request, check_rights, original

FIRST = b"server.1=a:1:2:participant;a:3\n"
SECOND = FIRST + b"server.9=b:1:2:observer;b:3\n"
REQUEST = ReconfigRequest(b"server.9=b:1:2:observer;b:3", None, None, -1)
READ_ONLY = world(Perm.READ)


@pytest.fixture
def tree() -> TreeHarness:
    """A cell that has its first membership."""
    tree = TreeHarness(TreeOptions(reconfig=True))
    assert tree.apply(new_membership(tree.now_ms, b"first", FIRST)) == (0, b"")
    tree.events()
    return tree


@pytest.fixture
def client(tree: TreeHarness) -> Client:
    return tree.session(0x100, (b"super", b""))


def command(client: Client, request: ReconfigRequest = REQUEST) -> bytes:
    """The next command of this client."""
    head = client.tree.now_ms, client.id, client.attach, client.sequence + 1, Op.RECONFIG
    return encode_command(*head, encode_identities([(b"super", b"")]), request.encode())


def refusal(client: Client, command: bytes, is_pending: bool = False) -> ErrorCode:
    with pytest.raises(Refused) as caught:
        check_request(client.tree.raw, command, is_pending)
    return caught.value.err


class TestConfigNode:
    def test_a_member_alone_has_an_empty_one(self) -> None:
        tree = TreeHarness()
        assert (tree.data(CONFIG), tree.stat(CONFIG).version, tree.raw.config_version) == (b"", 0, 0)

    def test_a_new_cell_shows_its_members_under_the_zxid_of_its_beginning(self, tree: TreeHarness) -> None:
        assert tree.data(CONFIG) == FIRST + b"version=%x" % tree.raw.zxid
        stat = tree.stat(CONFIG)
        assert (stat.version, stat.mzxid, stat.mtime) == (-1, tree.raw.zxid, tree.now_ms)
        assert (stat.czxid, stat.aversion, stat.pzxid) == (0, -1, 0)
        assert stat.data_length == len(tree.data(CONFIG) or b"")

    def test_a_cell_that_was_founded_with_its_membership_still_shows_it(self) -> None:
        tree = TreeHarness()
        tree.raw.membership = b"first"
        tree.apply(new_membership(tree.now_ms, b"first", FIRST))
        assert tree.data(CONFIG) == FIRST + b"version=%x" % tree.raw.zxid

    def test_a_leader_that_says_what_is_known_changes_nothing(self, tree: TreeHarness) -> None:
        before = tree.stat(CONFIG)
        tree.apply(new_membership(tree.now_ms, b"first", FIRST))
        assert tree.stat(CONFIG) == before
        assert tree.events() == []

    def test_a_leader_whose_members_were_set_by_hand_changes_it(self, tree: TreeHarness) -> None:
        tree.apply(new_membership(tree.now_ms, b"second", SECOND))
        assert tree.raw.membership == b"second"
        assert tree.data(CONFIG) == SECOND + b"version=%x" % tree.raw.zxid
        assert tree.events() == [(CHANGED, CONFIG)]

    def test_an_undecodable_membership_is_a_marshalling_error(self, tree: TreeHarness) -> None:
        assert tree.command(Command.SET_MEMBERSHIP, i8(1) + string(b"roster")) == ErrorCode.MARSHALLING_ERROR
        assert tree.raw.membership == b"first"

    def test_it_comes_back_from_a_checkpoint(self, tree: TreeHarness) -> None:
        checkpoint = Checkpoint()
        checkpoint.write(tree.raw.take_changes())
        loaded = checkpoint.load()
        assert (loaded.membership, loaded.config_version) == (b"first", tree.raw.config_version)
        assert state(loaded) == state(tree.raw)


class TestDecidedReconfig:
    def test_the_reply_is_the_new_text_and_its_stat(self, tree: TreeHarness, client: Client) -> None:
        err, body = tree.apply(accepted_reconfig(command(client), b"second", SECOND))
        text = SECOND + b"version=%x" % tree.raw.zxid
        assert (err, body) == (0, string(text) + tree.stat(CONFIG).encode())
        assert tree.stat(CONFIG).version == -1
        assert tree.raw.config_version == tree.stat(CONFIG).mzxid == tree.raw.zxid
        assert tree.raw.membership == b"second"

    def test_watchers_hear_of_it(self, tree: TreeHarness, client: Client) -> None:
        tree.apply(accepted_reconfig(command(client), b"second", SECOND))
        assert tree.events_with_acls() == [(CHANGED, CONFIG, READ_ONLY)]
        assert tree.raw.history.since(tree.raw.zxid - 1) == [(tree.raw.zxid, CHANGED, CONFIG, True)]

    def test_the_version_moves_though_the_members_stay(self, tree: TreeHarness, client: Client) -> None:
        tree.apply(accepted_reconfig(command(client), b"first", FIRST))
        assert tree.data(CONFIG) == FIRST + b"version=%x" % tree.raw.zxid

    def test_it_counts_as_the_next_command_of_its_session(self, tree: TreeHarness, client: Client) -> None:
        decided = accepted_reconfig(command(client), b"second", SECOND)
        assert tree.apply(decided)[0] == ErrorCode.OK
        assert tree.apply(decided)[0] == ErrorCode.SESSION_MOVED, "a repeat"
        client.sequence += 1
        assert client.create(b"/after") == b"/after"

    def test_a_refused_one_changes_nothing_but_the_sequence(self, tree: TreeHarness, client: Client) -> None:
        before = tree.stat(CONFIG)
        decided = refused_reconfig(command(client), ErrorCode.NEW_CONFIG_NO_QUORUM)
        assert tree.apply(decided) == (ErrorCode.NEW_CONFIG_NO_QUORUM, b"")
        assert (tree.stat(CONFIG), tree.events()) == (before, [])
        client.sequence += 1
        assert client.create(b"/after") == b"/after"

    def test_a_quota_on_the_node_counts_its_bytes(self, tree: TreeHarness, client: Client) -> None:
        for path in (b"", b"/zookeeper", b"/zookeeper/config"):
            client.create(b"/zookeeper/quota" + path)
        client.create(b"/zookeeper/quota/zookeeper/config/zookeeper_limits", b"")
        client.create(b"/zookeeper/quota/zookeeper/config/zookeeper_stats", b"")
        tree.apply(accepted_reconfig(command(client), b"second", SECOND))
        stats = tree.data(b"/zookeeper/quota/zookeeper/config/zookeeper_stats")
        assert stats == b"count=1,bytes=%d" % tree.stat(CONFIG).data_length

    @pytest.mark.parametrize("record", [b"", i4(0), i4(0) + string(b"r"), i4(-4711) + string(b"") * 2])
    def test_an_undecodable_one_is_a_marshalling_error(self, client: Client, record: bytes) -> None:
        assert client.send(Command.DECIDED_RECONFIG, record)[0] == ErrorCode.MARSHALLING_ERROR

    def test_who_proposed_it_knows_it_again(self, client: Client) -> None:
        reconfig = command(client)
        assert original(accepted_reconfig(reconfig, b"second", SECOND)) == reconfig
        assert original(refused_reconfig(reconfig, ErrorCode.BAD_VERSION)) == reconfig
        assert original(reconfig) == reconfig
        assert original(b"short") == b"short"

    def test_bytes_that_are_no_command_cannot_be_decided(self) -> None:
        with pytest.raises(JuteError):
            refused_reconfig(b"short", ErrorCode.BAD_VERSION)


class TestAsking:
    def test_the_request_and_the_identities_are_told(self, client: Client) -> None:
        checked = check_request(client.tree.raw, command(client), False)
        assert checked == CheckedReconfig(REQUEST, encode_identities([(b"super", b"")]))

    def test_the_version_may_be_left_out_or_has_to_be_the_present_one(self, client: Client) -> None:
        tree = client.tree.raw
        present = ReconfigRequest(None, b"9", None, tree.config_version)
        assert check_request(tree, command(client, present), False).request == present
        for other in (0, tree.config_version + 1, -2):
            assert refusal(client, command(client, ReconfigRequest(None, b"9", None, other))) == ErrorCode.BAD_VERSION

    def test_it_is_refused_where_it_is_switched_off(self, client: Client) -> None:
        client.tree.begin_term(2, options=TreeOptions())
        assert refusal(client, command(client), is_pending=True) == ErrorCode.RECONFIG_DISABLED

    def test_it_is_refused_to_a_session_that_is_gone(self, client: Client) -> None:
        reconfig = command(client)
        client.close()
        assert refusal(client, reconfig, is_pending=True) == ErrorCode.SESSION_EXPIRED

    def test_one_change_at_a_time_comes_before_the_version(self, client: Client) -> None:
        wrong_version = ReconfigRequest(None, b"9", None, 99)
        assert refusal(client, command(client, wrong_version), is_pending=True) == ErrorCode.RECONFIG_IN_PROGRESS

    def test_a_repeat_is_not_planned_again(self, tree: TreeHarness, client: Client) -> None:
        reconfig = command(client)
        tree.apply(accepted_reconfig(reconfig, b"second", SECOND))
        assert refusal(client, reconfig) == ErrorCode.RECONFIG_IN_PROGRESS

    def test_a_newer_attach_begins_again(self, client: Client) -> None:
        attach = client.attach
        client.reconnect()
        assert check_request(client.tree.raw, command(client), False).request == REQUEST
        client.sequence = 1
        assert refusal(client, command(client)) == ErrorCode.RECONFIG_IN_PROGRESS
        client.attach, client.sequence = attach, 0
        assert refusal(client, command(client)) == ErrorCode.RECONFIG_IN_PROGRESS

    @pytest.mark.parametrize("cut", [1, 8, 30])
    def test_an_undecodable_request_is_a_jute_error(self, client: Client, cut: int) -> None:
        with pytest.raises(JuteError):
            check_request(client.tree.raw, command(client)[:-cut], False)
        with pytest.raises(JuteError):
            check_request(client.tree.raw, command(client)[:cut], False)

    def test_only_who_may_write_the_node_may_change_the_members(self, client: Client) -> None:
        check_rights(client.tree.raw, encode_identities([(b"super", b"")]))
        with pytest.raises(Refused) as caught:
            check_rights(client.tree.raw, encode_identities([(b"ip", b"127.0.0.1")]))
        assert caught.value.err == ErrorCode.NO_AUTH


def test_a_lone_member_has_no_reconfig() -> None:
    record = REQUEST.encode()
    switched_off = TreeHarness().session()
    assert switched_off.send(Op.RECONFIG, record)[0] == ErrorCode.RECONFIG_DISABLED
    switched_on = TreeHarness(TreeOptions(reconfig=True)).session()
    assert switched_on.send(Op.RECONFIG, record)[0] == ErrorCode.UNIMPLEMENTED
    assert switched_on.send(Op.RECONFIG, b"")[0] == ErrorCode.MARSHALLING_ERROR
