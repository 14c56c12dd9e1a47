"""What `znoded migrate run` tells an operator when it gives up: the alarms, and the commands that are safe."""

from __future__ import annotations

import re

from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place.failure import failure_text, state_lines
from znoded.migrate.in_place.steps import FREEZE_KEY, Cluster, Freeze, Listens, Machine
from znoded.tree.migration.state import Board

FACTS = r"NOBODY|DOWN|FENCED|FROZEN|link|^(?:ZooKeeper|The member)(?=.* ports)|(?:add|with|without) --undo|\S+ ADMIN"
THAW = {"with --undo", "without --undo", "--abort ADMIN"}


def facts(phase, undo=False, freeze=Freeze.FOREIGN, is_linked=True, zookeeper=Listens.PRIVATE, **seen):
    cluster = phase and Cluster(phase, 9, is_linked, Board(4, undo, None, {FREEZE_KEY: freeze}))
    lines = state_lines(Machine(3, {}, zookeeper, **seen), cluster, undo, "ADMIN")
    return {fact for line in lines for fact in re.findall(FACTS, line)}


def test_each_cause_is_named_once_and_in_order():
    errors = [MigrationError("first"), OSError(28, "full", "/disk"), MigrationError("first"), OSError("third")]
    assert re.findall("first|/disk: full|third|Errno", failure_text(errors)) == ["first", "/disk: full", "third"]


def test_before_the_cutover_it_says_who_serves_the_clients():
    assert facts("following", zookeeper=Listens.PUBLIC) == {"ZooKeeper", "add --undo"}
    assert facts("following", has_ports=True, undo=True) == {"The member", "with --undo"}
    assert facts("following", is_fenced=True) == {"NOBODY", "FENCED", "add --undo"}
    assert facts("following", zookeeper=Listens.NOWHERE, is_linked=False) == {"NOBODY", "DOWN", "link", "add --undo"}


def test_a_thaw_is_advised_only_while_it_loses_no_write():
    assert facts("frozen") == {"FROZEN", "--abort ADMIN"}
    for freeze in Freeze:
        assert facts("frozen", True, freeze) == {"FROZEN"} | ({"with --undo"} if freeze is Freeze.SERVED else THAW)
    for phase in (None, "switching"):
        assert (facts(phase), facts(phase, undo=True)) == ({"status ADMIN"}, {"status ADMIN"} | THAW)
    assert (facts("own"), facts("none", undo=True), facts("own", undo=True)) == (set(), set(), {"without --undo"})
