"""Who made a change, what kind of znode it was, and which revision belongs to a time."""

import pytest

from tests.tree.past import kept, store
from tests.tree.world import EPHEMERAL, EPHEMERAL_SEQUENTIAL, START_MS, World, create, only
from znoded.common.feature_level import Level
from znoded.jute.ops import Op
from znoded.jute.records import CreateRequest
from znoded.tree.acl import OPEN_ACL, SUPER, digest_id
from znoded.tree.commands import TXN, encode_command
from znoded.tree.create import CONTAINER
from znoded.tree.history.authors import MAX_LOGIN_BYTES, MAX_LOGINS, Author, Cause, decode_author
from znoded.tree.history.block import PackedBlock
from znoded.tree.options import TreeOptions
from znoded.tree.rows import copy_rows
from znoded.tree.tree import Tree
from znoded.tree.txn_records import Kind, TxnOp, TxnRequest

ANN = (b"digest", digest_id(b"ann:pw"))
HOME = "127.0.0.1"


@pytest.fixture(params=[1, 3, 512], ids="blocks of {}".format)
def house(request):
    house = World(TreeOptions(ttl_nodes=True))
    house.tree.history.log.block_changes = request.param
    house.tree.level = Level.HEALING
    return house


def authors(house):
    blocks = house.tree.history.log.blocks_after(0)
    return [decode_author(block.author(place)) for block in blocks for place in range(len(block.kinds))]


def sweep(house, path):
    assert house.sweep(path, house.stat(path).mzxid, house.stat(path).pzxid) == 0


def test_each_command_of_one_batch_has_its_own_author(house):
    ann, bob = house.session(1, ANN), house.session(2, (b"sasl", b"bob"), SUPER)
    ann.create(b"/a")
    ann.identities = ((b"ip", b"10.0.0.7"), (b"x509", b"CN=ann"))
    ann.send(TXN, TxnRequest(bob.id, (), (TxnOp(Kind.PUT, b"/a", b"", OPEN_ACL, 0, -1, None, False),), ()).encode())
    ann.set_acl(b"/a", OPEN_ACL)
    bob.multi(create(b"/b"), create(b"/e", flags=EPHEMERAL))
    bob.multi(create(b"/c"), create(b"/c"))
    bob.close()
    ann.create(b"/e", flags=EPHEMERAL)
    house.expire(ann)
    as_bob = 2, HOME, ["sasl:bob", "super"]
    assert authors(house) == [
        Author(Cause.CLIENT, 1, HOME, ["digest:ann"]),
        Author(Cause.API, 2, "10.0.0.7", ["x509:CN=ann"]),
        Author(Cause.CLIENT, 1, "10.0.0.7", ["x509:CN=ann"]),
        *[Author(Cause.CLIENT, *as_bob)] * 2,
        Author(Cause.CLOSE, *as_bob),
        Author(Cause.CLIENT, 1, "10.0.0.7", ["x509:CN=ann"]),
        Author(Cause.EXPIRY, 1, None, []),
    ]
    batched = World(house.tree.options)
    batched.tree.level = Level.HEALING
    list(batched.tree.apply_batch(2, house.log[1:]))
    assert authors(batched) == authors(house)


def test_sweeps_name_their_cause_and_the_past_keeps_the_kind(house):
    client = house.session()
    client.create_container(b"/box")
    client.create_ttl(b"/ttl", 5000)
    client.create(b"/plain")
    then = house.tree.zxid
    kinds = {b"/box": CONTAINER, b"/ttl": 5000, b"/plain": None}
    assert {path: house.tree.history.node_at(path, then).kind for path in kinds} == kinds
    client.set(b"/ttl")
    sweep(house, b"/box")
    sweep(house, b"/ttl")
    assert [each.cause for each in authors(house)[-2:]] == [Cause.CONTAINER, Cause.TTL]
    client.delete(b"/plain")
    client.create_container(b"/plain")
    for path in b"/box", b"/ttl", b"/zookeeper/lock_delay":
        client.create(path)
    assert {path: house.tree.history.node_at(path, then).kind for path in kinds} == kinds

    client.create(b"/zookeeper/lock_delay/box", b"1000")
    held = client.create(b"/box/lock-", flags=EPHEMERAL_SEQUENTIAL)
    house.expire(client)
    sweep(house, held.replace(b"/lock", b"/kept-lock"))
    assert [each.cause for each in authors(house)[-3:]] == [Cause.EXPIRY, Cause.EXPIRY, Cause.LOCK_DELAY]


def test_no_password_or_hash_is_stored():
    house, _, checkpoint = kept()
    house.tree.level = Level.HEALING
    token = (b"digest", digest_id(b"a-token-without-a-user"))
    house.session(1 << 56 | 0x200, ANN, token).create(b"/a", acl=only(b"ip", b"127.0.0.1"))
    assert authors(house)[0].logins == ["digest:ann", "digest"]
    stored = repr(house.tree.take_changes())
    assert "ann" in stored
    for secret in ANN[1][4:], *token[1].split(b":"):
        assert secret.decode() not in stored


def test_an_author_is_bounded_and_proven_logins_come_first(house):
    claimed = [(b"digest", b"%d%s:hash" % (number, b"x" * 1000)) for number in range(7)]
    house.session(1, *claimed, (b"sasl", b"bob")).create(b"/a")
    logins = authors(house)[0].logins
    assert (logins[0], len(logins), len(logins[1])) == ("sasl:bob", MAX_LOGINS, len("digest:") + MAX_LOGIN_BYTES)


def test_identities_that_cannot_be_decoded_are_left_out(house):
    client = house.session(1)
    record = CreateRequest(b"/a", b"", OPEN_ACL, 0).encode()
    assert house.apply(encode_command(1, 1, client.attach, 1, Op.CREATE, b"\0\0\0\5", record))[0] == 0
    assert authors(house) == [Author(Cause.CLIENT, 1, None, [])]


def test_a_block_of_an_earlier_level_has_unknown_authors():
    house, client, _ = kept()
    client.create(b"/a", b"value")
    block = PackedBlock(house.tree.history.log.kept()[1][0].data)
    assert (block.after(0), decode_author(block.author(0)), block.lifetime(0)) == (house.tree.nodes[b"/a"], None, None)


def written(count, **limits):
    """Revisions by the time of their change, over several stored segments, blocks in memory and unpacked changes."""
    house, client, checkpoint = kept(**limits)
    house.tree.level = Level.HEALING
    house.tree.history.log.block_changes, house.tree.history.log.segment_bytes = 3, 1500
    revisions = {}
    for number in range(count):
        house.now_ms += 9
        client.create(b"/%s%d" % (b"ab"[number % 2 : number % 2 + 1], number))
        revisions[house.now_ms] = house.tree.zxid
        if number == count - 12:
            store(house, checkpoint)
    return house, checkpoint, revisions


def test_a_time_gives_the_revision_before_the_first_later_change():
    house, _, revisions = written(50)
    history = house.tree.history
    assert history.oldest_time_ms() == min(revisions)
    for time_ms, revision in revisions.items():
        assert (history.revision_at(time_ms - 1), history.revision_at(time_ms)) == (revision - 1, revision)
        assert decode_author(history.log.author_at(revision)).cause is Cause.CLIENT
    assert history.log.author_at(1) is history.log.author_at(house.tree.zxid + 1) is None


def test_a_quiet_tree_knows_since_when_it_is_unchanged_also_after_a_restart():
    house, checkpoint, revisions = written(20, retention_ms=60_000)
    house.now_ms += 3_600_000
    client = house.session(1 << 56 | 0x200)
    house.tree.history.log.drop_all(house.tree.zxid)
    assert house.tree.history.oldest_time_ms() == house.now_ms
    store(house, checkpoint)
    quiet_since = house.now_ms
    house.now_ms += 600_000
    client.delete(b"/a0")
    store(house, checkpoint)
    restarted = Tree(house.tree.options, read_stored=checkpoint.read_stored)
    restarted.load(checkpoint.read)
    assert restarted.history.oldest_time_ms() == quiet_since > max(revisions) > START_MS
    assert restarted.history.revision_at(quiet_since + 1000) == house.tree.zxid - 1


def test_a_proxys_shorter_history_begins_later():
    house, _, revisions = written(50)
    rows = {}
    for table, key, value in copy_rows(house.tree, 4000):
        rows.setdefault(table, {})[key] = value
    copy = Tree(house.tree.options, read_stored=lambda table, key, part: rows[table][key][part])
    copy.load(lambda table: sorted(rows.get(table, {}).items()))
    assert revisions[copy.history.oldest_time_ms()] == copy.history.oldest > 0


def test_blocks_come_newest_first_and_end_where_the_history_was_dropped_meanwhile():
    house, checkpoint, revisions = written(50)
    history, last = house.tree.history, house.tree.zxid

    def seen(blocks):
        return [revision for block in blocks if block for revision in reversed(block.revisions)]

    assert seen(history.log.newest_first(b"/", last + 1)) == sorted(revisions.values(), reverse=True)
    assert len(seen(history.log.newest_first(b"/a0", 10))) < 10
    for begun in 1, 8:
        house, checkpoint, _ = written(50)
        blocks = house.tree.history.log.newest_first(b"/", last + 1)
        assert seen(next(blocks) for _ in range(begun))
        house.tree.history.log.drop_all(last)
        store(house, checkpoint)
        assert seen(blocks) == []
    assert seen(house.tree.history.log.newest_first(b"/", last + 1)) == []


def test_authors_are_right_beyond_the_limits_of_their_cache(house, monkeypatch):
    monkeypatch.setattr("znoded.tree.tables.CACHED_SHORT_IDENTITIES", 1)
    names = ["x" * MAX_LOGIN_BYTES, "ann", "bob"]
    clients = [house.session(number, (b"sasl", name.encode())) for number, name in enumerate(names, 1)]
    for number, client in enumerate(clients * 2):
        client.create(b"/%d" % number)
    assert [author.logins for author in authors(house)] == [[f"sasl:{name}"] for name in names * 2]
    assert list(house.tree.dirty.writers) == [2]
    house.tree.take_changes()
    clients[1].create(b"/later")
    assert house.tree.dirty.sessions == {2}
