"""The options of commands that read the present tree, or with `--at` a past one."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import wraps
from typing import Any

import click

from znoded.cli.connection.options import connection_options
from znoded.cli.connection.zk_client import Command, Connection
from znoded.cli.subtree.moment import FORMS, Moment, MomentType
from znoded.cli.subtree.tree_reader import LiveTree, TreeReader, typo_hints

at_option = click.option("--at", type=MomentType(), help=f"Read the past: {FORMS}.")


def reader_options(command: Command) -> Command:
    """Add the connection options and `--at` to a click command, and pass it a `TreeReader` as `tree`."""

    @at_option
    @connection_options
    @wraps(command)
    def with_tree(connection: Connection, at: Moment | None, **others: Any) -> int | None:
        with open_tree(connection, at, others.get("path") or others["paths"][0]) as tree:
            return command(tree=tree, **others)

    return with_tree


@contextmanager
def open_tree(connection: Connection, at: Moment | None, path: str) -> Iterator[TreeReader]:
    """Yield the present tree, or the one `at` a moment. A refused request in the block is reported for `path`."""
    if at is not None:
        from znoded.cli.subtree.past_tree import PastTree  # only the past needs the HTTP client
        from znoded.cli.subtree.revisions import revision_at

        history = connection.admin
        with revision_at(history, at) as revision, typo_hints(past := PastTree(connection, history, revision), path):
            yield past
    else:
        with connection.open() as client, typo_hints(live := LiveTree(connection, client), path):
            yield live
