"""Who made a change, what kind of znode it was, and which revision belongs to a time."""

import pytest

from tests.tree.past import kept, store
from tests.tree.world import EPHEMERAL, EPHEMERAL_SEQUENTIAL, START_MS, TreeHarness, create, only
from znoded.common.feature_level import Level
from znoded.jute.ops import Op
from znoded.jute.records import CreateRequest
from znoded.tree.acl import OPEN_ACL, SUPER, digest_id
from znoded.tree.commands import TXN, encode_command, encode_identities
from znoded.tree.create import CONTAINER
from znoded.tree.history.authors import MAX_LOGIN_BYTES, MAX_LOGINS, Author, Cause, decode_author
from znoded.tree.history.block import PackedBlock
from znoded.tree.history.endings import Ending, Reason
from znoded.tree.options import TreeOptions
from znoded.tree.proposals import close_unconnected, ending_of_expiry, expire_session
from znoded.tree.rows import copy_rows
from znoded.tree.tree import Tree
from znoded.tree.txn_records import Kind, TxnOp, TxnRequest

ANN = (b"digest", digest_id(b"ann:pw"))
HOME = "127.0.0.1"


@pytest.fixture(params=[1, 3, 512], ids="blocks of {}".format)
def tree(request):
    tree = TreeHarness(TreeOptions(ttl_nodes=True))
    tree.raw.history.log.block_changes = request.param
    tree.raw.level = Level.HEALING
    return tree


def authors(tree):
    blocks = tree.raw.history.log.blocks_after(0)
    return [decode_author(block.author(place)) for block in blocks for place in range(len(block.kinds))]


def sweep(tree, path):
    assert tree.sweep(path, tree.stat(path).mzxid, tree.stat(path).pzxid) == 0


def test_each_command_of_one_batch_has_its_own_author(tree):
    ann, bob = tree.session(1, ANN), tree.session(2, (b"sasl", b"bob"), SUPER)
    ann.create(b"/a")
    ann.identities = ((b"ip", b"10.0.0.7"), (b"x509", b"CN=ann"))
    ann.send(TXN, TxnRequest(bob.id, (), (TxnOp(Kind.PUT, b"/a", b"", OPEN_ACL, 0, -1, None, False),), ()).encode())
    ann.set_acl(b"/a", OPEN_ACL)
    bob.multi(create(b"/b"), create(b"/e", flags=EPHEMERAL))
    bob.multi(create(b"/c"), create(b"/c"))
    bob.close()
    ann.create(b"/e", flags=EPHEMERAL)
    tree.expire(ann)
    as_bob = 2, HOME, ["sasl:bob", "super"]
    assert authors(tree) == [
        Author(Cause.CLIENT, 1, HOME, ["digest:ann"]),
        Author(Cause.API, 2, "10.0.0.7", ["x509:CN=ann"]),
        Author(Cause.CLIENT, 1, "10.0.0.7", ["x509:CN=ann"]),
        *[Author(Cause.CLIENT, *as_bob)] * 2,
        Author(Cause.CLOSE, *as_bob),
        Author(Cause.CLIENT, 1, "10.0.0.7", ["x509:CN=ann"]),
        Author(Cause.EXPIRY, 1, None, []),
    ]
    batched = TreeHarness(tree.raw.options)
    batched.raw.level = Level.HEALING
    list(batched.raw.apply_batch(2, tree.log[1:]))
    assert authors(batched) == authors(tree)


@pytest.mark.parametrize("level", [Level.SESSION_ENDINGS - 1, Level.SESSION_ENDINGS])
def test_the_end_of_a_session_is_recorded_from_level_8(tree, level):
    tree.raw.level = level
    told = Ending(Reason.OPERATOR, "é" * 200, "[::1]:9", encode_identities([(b"ip", b"::1"), ANN]), "bob")
    ends = [
        lambda each: expire_session(START_MS, each.id, each.attach, tree.raw.term, told),
        lambda each: close_unconnected(START_MS, each.id, each.attach, each.sequence + 1, told),
        *(
            lambda each, cut=cut: expire_session(START_MS, each.id, each.attach, tree.raw.term, told)[:-cut]
            for cut in (1, len(told.encode()))
        ),
    ]
    for number, end in enumerate(ends, 1):
        (client := tree.session(number)).create(b"/e", flags=EPHEMERAL)
        timeout_ms = tree.raw.sessions[number].timeout_ms
        assert tree.apply(end(client))[0] == 0
    kept = told._replace(server="é" * 127, identities=b"")
    expected = [
        Author(Cause.EXPIRY, 1, "::1", ["digest:ann"], kept, timeout_ms),
        Author(Cause.CLOSE, 2, "::1", ["digest:ann"], kept._replace(reason=Reason.CLOSED, ended_by=""), timeout_ms),
        *(Author(Cause.EXPIRY, number, None, [], Ending(), timeout_ms) for number in (3, 4)),
    ]
    if level < Level.SESSION_ENDINGS:
        expected = [Author(Cause.EXPIRY, number, None, []) for number in (1, 2, 3, 4)]
        expected[1] = Author(Cause.CLOSE, 2, "::1", ["digest:ann"])
    assert authors(tree)[1::2] == expected


@pytest.mark.parametrize("reason", Reason)
def test_only_a_timeout_proves_that_a_client_was_silent(reason):
    ending = ending_of_expiry(expire_session(START_MS, 1, 1, 1, Ending(reason)))
    is_timeout = reason not in (Reason.UNKNOWN, Reason.CLOSED, Reason.OPERATOR, Reason.MOVED)
    assert Author(Cause.EXPIRY, 1, None, [], ending, 4_000).silent_from_ms(9_000) == (5_000 if is_timeout else None)


def test_a_search_for_bytes_finds_their_blocks_in_memory_and_on_disk():
    tree, client, checkpoint = kept()
    log, revisions = tree.raw.history.log, []
    log.block_changes, log.segment_bytes = 1, 600
    for number in range(18):
        client.create(b"/%d" % number, b"needle" * (number % 3 == 2))
        revisions += [tree.raw.zxid] * (number % 3 == 2)
        if number == 10:
            store(tree, checkpoint)

    def found(after):
        return [block.revisions[0] for block in log.blocks_with(b"needle", after) if block is not None]

    assert (found(0), found(revisions[3])) == (revisions[::-1], revisions[:3:-1])
    log.pack_ahead()
    assert found(0) == revisions[::-1]


def test_sweeps_name_their_cause_and_the_past_keeps_the_kind(tree):
    client = tree.session()
    client.create_container(b"/box")
    client.create_ttl(b"/ttl", 5000)
    client.create(b"/plain")
    then = tree.raw.zxid
    kinds = {b"/box": CONTAINER, b"/ttl": 5000, b"/plain": None}
    assert {path: tree.raw.history.node_at(path, then).kind for path in kinds} == kinds
    client.set(b"/ttl")
    sweep(tree, b"/box")
    sweep(tree, b"/ttl")
    assert [each.cause for each in authors(tree)[-2:]] == [Cause.CONTAINER, Cause.TTL]
    client.delete(b"/plain")
    client.create_container(b"/plain")
    for path in b"/box", b"/ttl", b"/zookeeper/lock_delay":
        client.create(path)
    assert {path: tree.raw.history.node_at(path, then).kind for path in kinds} == kinds

    client.create(b"/zookeeper/lock_delay/box", b"1000")
    held = client.create(b"/box/lock-", flags=EPHEMERAL_SEQUENTIAL)
    tree.expire(client)
    sweep(tree, held.replace(b"/lock", b"/kept-lock"))
    assert [each.cause for each in authors(tree)[-3:]] == [Cause.EXPIRY, Cause.EXPIRY, Cause.LOCK_DELAY]


def test_no_password_or_hash_is_stored():
    tree, _, checkpoint = kept()
    tree.raw.level = Level.HEALING
    token = (b"digest", digest_id(b"a-token-without-a-user"))
    tree.session(1 << 56 | 0x200, ANN, token).create(b"/a", acl=only(b"ip", b"127.0.0.1"))
    assert authors(tree)[0].logins == ["digest:ann", "digest"]
    stored = repr(tree.raw.take_changes())
    assert "ann" in stored
    for secret in ANN[1][4:], *token[1].split(b":"):
        assert secret.decode() not in stored


def test_an_author_is_bounded_and_proven_logins_come_first(tree):
    claimed = [(b"digest", b"%d%s:hash" % (number, b"x" * 1000)) for number in range(7)]
    tree.session(1, *claimed, (b"sasl", b"bob")).create(b"/a")
    logins = authors(tree)[0].logins
    assert (logins[0], len(logins), len(logins[1])) == ("sasl:bob", MAX_LOGINS, len("digest:") + MAX_LOGIN_BYTES)


def test_identities_that_cannot_be_decoded_are_left_out(tree):
    client = tree.session(1)
    record = CreateRequest(b"/a", b"", OPEN_ACL, 0).encode()
    assert tree.apply(encode_command(1, 1, client.attach, 1, Op.CREATE, b"\0\0\0\5", record))[0] == 0
    assert authors(tree) == [Author(Cause.CLIENT, 1, None, [])]


def test_a_block_of_an_earlier_level_has_unknown_authors():
    tree, client, _ = kept()
    client.create(b"/a", b"value")
    block = PackedBlock(tree.raw.history.log.kept()[1][0].data)
    assert (block.after(0), decode_author(block.author(0)), block.lifetime(0)) == (tree.raw.nodes[b"/a"], None, None)


def written(count, **limits):
    """Revisions by the time of their change, over several stored segments, blocks in memory and unpacked changes."""
    tree, client, checkpoint = kept(**limits)
    tree.raw.level = Level.HEALING
    tree.raw.history.log.block_changes, tree.raw.history.log.segment_bytes = 3, 1500
    revisions = {}
    for number in range(count):
        tree.now_ms += 9
        client.create(b"/%s%d" % (b"ab"[number % 2 : number % 2 + 1], number))
        revisions[tree.now_ms] = tree.raw.zxid
        if number == count - 12:
            store(tree, checkpoint)
    return tree, checkpoint, revisions


def test_a_time_gives_the_revision_before_the_first_later_change():
    tree, _, revisions = written(50)
    history = tree.raw.history
    assert history.oldest_time_ms() == min(revisions)
    for time_ms, revision in revisions.items():
        assert (history.revision_at(time_ms - 1), history.revision_at(time_ms)) == (revision - 1, revision)
        assert decode_author(history.log.author_at(revision)).cause is Cause.CLIENT
    assert history.log.author_at(1) is history.log.author_at(tree.raw.zxid + 1) is None


def test_a_quiet_tree_knows_since_when_it_is_unchanged_also_after_a_restart():
    tree, checkpoint, revisions = written(20, retention_ms=60_000)
    tree.now_ms += 3_600_000
    client = tree.session(1 << 56 | 0x200)
    tree.raw.history.log.drop_all(tree.raw.zxid)
    assert tree.raw.history.oldest_time_ms() == tree.now_ms
    store(tree, checkpoint)
    quiet_since = tree.now_ms
    tree.now_ms += 600_000
    client.delete(b"/a0")
    store(tree, checkpoint)
    restarted = Tree(tree.raw.options, read_stored=checkpoint.read_stored)
    restarted.load(checkpoint.read)
    assert restarted.history.oldest_time_ms() == quiet_since > max(revisions) > START_MS
    assert restarted.history.revision_at(quiet_since + 1000) == tree.raw.zxid - 1


def test_a_proxys_shorter_history_begins_later():
    tree, _, revisions = written(50)
    rows = {}
    for table, key, value in copy_rows(tree.raw, 4000):
        rows.setdefault(table, {})[key] = value
    copy = Tree(tree.raw.options, read_stored=lambda table, key, part: rows[table][key][part])
    copy.load(lambda table: sorted(rows.get(table, {}).items()))
    assert revisions[copy.history.oldest_time_ms()] == copy.history.oldest > 0


def test_blocks_come_newest_first_and_end_where_the_history_was_dropped_meanwhile():
    tree, checkpoint, revisions = written(50)
    history, last = tree.raw.history, tree.raw.zxid

    def seen(blocks):
        return [revision for block in blocks if block for revision in reversed(block.revisions)]

    assert seen(history.log.newest_first(b"/", last + 1)) == sorted(revisions.values(), reverse=True)
    assert len(seen(history.log.newest_first(b"/a0", 10))) < 10
    for begun in 1, 8:
        tree, checkpoint, _ = written(50)
        blocks = tree.raw.history.log.newest_first(b"/", last + 1)
        assert seen(next(blocks) for _ in range(begun))
        tree.raw.history.log.drop_all(last)
        store(tree, checkpoint)
        assert seen(blocks) == []
    assert seen(tree.raw.history.log.newest_first(b"/", last + 1)) == []


def test_authors_are_right_beyond_the_limits_of_their_cache(tree, monkeypatch):
    monkeypatch.setattr("znoded.tree.tables.CACHED_SHORT_IDENTITIES", 1)
    names = ["x" * MAX_LOGIN_BYTES, "ann", "bob"]
    clients = [tree.session(number, (b"sasl", name.encode())) for number, name in enumerate(names, 1)]
    for number, client in enumerate(clients * 2):
        client.create(b"/%d" % number)
    assert [author.logins for author in authors(tree)] == [[f"sasl:{name}"] for name in names * 2]
    assert list(tree.raw.dirty.writers) == [2]
    tree.raw.take_changes()
    clients[1].create(b"/later")
    assert tree.raw.dirty.sessions == {2}
