"""The feature level in the tree, and commands of a later version."""

from __future__ import annotations

import pytest

from tests.jute.factory import i4, i8, string
from tests.tree.tables import loaded
from tests.tree.world import SECRET, Client, TreeHarness
from znoded.common.feature_level import CURRENT, Level, UpgradeNeeded
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.tree.commands import Command, encode_command
from znoded.tree.options import TreeOptions
from znoded.tree.proposals import new_term
from znoded.tree.tables import META

#: A NEW_TERM of a later level, whose options have another layout.
LATER_TERM = encode_command(
    1, 0, 0, 0, Command.NEW_TERM, b"", i8(2) + string(b"") + string(b"?") + i4(CURRENT + 1) + string(b"7.1.0")
)


def test_the_level_rises_with_a_term_is_stored_and_never_falls(tree: TreeHarness) -> None:
    assert tree.raw.level == Level.BASE
    tree.apply(new_term(1, 1, SECRET, TreeOptions(), CURRENT))
    tree.begin_term(2)
    assert tree.raw.level == loaded(tree.raw.take_changes()).level == CURRENT


def test_level_1_stores_only_the_keys_of_format_1(tree: TreeHarness) -> None:
    assert {key for key, value in tree.raw.take_changes()[META].items() if value is not None} == {
        b"zxid", b"term", b"cell_secret", b"options", b"session_numbers", b"history_oldest", b"roster",
        b"config_version",
    }  # fmt: skip


def test_an_unknown_command_stops_the_batch_before_anything_later(tree: TreeHarness, client: Client) -> None:
    unknown = encode_command(1, client.id, client.attach, 1, 77, b"", b"")
    applied = tree.raw.apply_batch(9, [unknown, new_term(1, 5, SECRET, TreeOptions())])
    with pytest.raises(UpgradeNeeded, match=r"command of type 77 at zxid 0x9.*upgrade this member"):
        next(applied)
    assert (list(applied), tree.raw.term) == ([], 1)


def test_an_unknown_level_names_the_version_and_apply_stays_total(tree: TreeHarness) -> None:
    assert tree.raw.apply(9, LATER_TERM)[3] == ErrorCode.UNIMPLEMENTED
    assert (tree.raw.level, tree.raw.term) == (Level.BASE, 1)
    with pytest.raises(UpgradeNeeded, match=rf"feature level {CURRENT + 1}.*znoded 7\.1\.0 or later"):
        tree.apply(LATER_TERM)


def test_a_checkpoint_of_an_unknown_level_is_not_loaded(tree: TreeHarness) -> None:
    changes = tree.raw.take_changes()
    changes[META][b"level"] = i4(CURRENT + 1) + b"7.1.0"
    with pytest.raises(UpgradeNeeded, match=r"the checkpoint needs.*7\.1\.0"):
        loaded(changes)


def test_known_commands_that_are_answered_unimplemented_do_not_stop_it() -> None:
    tree = TreeHarness(TreeOptions(ttl_nodes=False))
    client = tree.session()
    assert client.create_ttl(b"/t", 1000) == ErrorCode.UNIMPLEMENTED
    assert tree.command(Op.SET_DATA, b"", client.id, client.attach, -1) == ErrorCode.UNIMPLEMENTED
    assert client.create(b"/after") == b"/after"
