"""Who may read past versions, and what it takes to find out."""

import random
from unittest.mock import Mock

import pytest

from tests.tree.past import kept, store
from tests.tree.world import only
from znoded.tree.acl import OPEN_ACL, READ, SUPER, allowed
from znoded.tree.history.history import RECENT_BLOCKS
from znoded.tree.history.rights import STEP_READS, SUMMARY_ACL_BYTES, PastRights
from znoded.tree.history.segment import Unreadable

ANN, BOB = (b"digest", b"ann:x"), (b"digest", b"bob:x")
LONG_ACL = only(*ANN) + only(b"digest", b"n:" + b"x" * SUMMARY_ACL_BYTES)


def small_blocks():
    tree, _, checkpoint = kept()
    tree.raw.history.log.block_changes, tree.raw.history.log.segment_bytes = 2, 2_000
    return tree, tree.session(1 << 56 | 0x200, SUPER), checkpoint


def looked_up(tree, identity, versions):
    rights = PastRights(tree, (identity,))
    list(rights.look_up(versions))
    return rights


@pytest.mark.parametrize("seed", range(5))
def test_a_version_needs_its_own_acl_the_present_one_and_that_of_each_later_deletion(seed):
    (tree, client, checkpoint), chance = small_blocks(), random.Random(seed)
    raw, needed = tree.raw, {}
    for step in range(120):
        path = chance.choice([b"/a", b"/a/b", b"/ab", b"/c"])
        acl, last = chance.choice([OPEN_ACL] * 6 + [only(*ANN), only(*BOB), LONG_ACL]), raw.acls.get(path)
        if path not in raw.nodes:
            client.create(path, acl=acl)
        elif chance.random() < 0.5:
            client.set_acl(path, acl)
        elif not client.delete(path):
            for version in needed:
                needed[version] += [last] * (version[0] == path)
        if path in raw.nodes:
            needed[path, raw.zxid] = [raw.acls.get(path)]
        if step == 100:
            store(tree, checkpoint)
    for identity in ANN, BOB, SUPER:
        together = looked_up(raw, identity, needed)
        for version, acls in needed.items():
            expected = all(allowed(acl, READ, (identity,)) for acl in [*acls, raw.acls.get(version[0])])
            assert together.allow(*version, acls[0]) == expected
            assert looked_up(raw, identity, [version]).allow(*version, acls[0]) == expected


def many_lives():
    """An open version of /a that only Ann may read by now, behind many blocks."""
    tree, client, checkpoint = small_blocks()
    client.create(b"/a")
    version = b"/a", tree.raw.zxid
    client.set_acl(b"/a", only(*ANN))
    for _ in range(4 * STEP_READS):
        client.delete(b"/a")
        client.create(b"/a")
        client.create(b"/lock", acl=only(*BOB))
        client.delete(b"/lock")
    store(tree, checkpoint)
    return tree.raw, checkpoint, version


def test_a_search_takes_steps_and_the_next_one_skips_what_cannot_matter():
    tree, _, version = many_lives()
    assert len(list(PastRights(tree, (ANN,)).look_up([version]))) >= 4
    assert len(list(PastRights(tree, (ANN,)).look_up([version]))) <= 1
    assert not looked_up(tree, BOB, [version]).allow(*version, None)


def test_a_deletion_that_expires_during_the_search_opens_nothing():
    tree, _, version = many_lives()
    rights = PastRights(tree, (BOB,))
    for _ in rights.look_up([version]):
        tree.history.expire(1 << 62, tree.zxid)
    assert not rights.allow(*version, None)
    assert not tree.history.log.deletion_summaries


def test_a_snapshot_ends_a_search():
    tree, checkpoint, version = many_lives()
    steps = PastRights(tree, (BOB,)).look_up([version])
    next(steps)
    tree.load(checkpoint.read)
    with pytest.raises(Unreadable):
        next(steps)


def test_what_a_move_has_deleted_is_closed():
    tree, _, version = many_lives()
    tree.moves = Mock(oldest_revision=lambda _path: tree.zxid)
    assert not looked_up(tree, ANN, [version]).allow(*version, None)


def test_new_acls_are_noticed_and_assumed_after_many_changes():
    tree, client, _ = small_blocks()
    history, after = tree.raw.history, tree.raw.zxid
    client.create(b"/open")
    client.create(b"/closed", acl=only(*ANN))
    assert history.may_have_protected(after, b"/closed".__eq__)
    assert not history.may_have_protected(after, b"/open".__eq__)
    for _ in range(2 * RECENT_BLOCKS):
        client.set(b"/open")
    assert history.may_have_protected(after, b"/open".__eq__)
    client.set_acl(b"/open", only(*ANN))
    assert history.may_have_protected(tree.raw.zxid - 1, b"/open".__eq__)
