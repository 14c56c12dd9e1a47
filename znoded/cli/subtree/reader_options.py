"""The options of commands that read the present tree, or with `--at` a past one."""

from __future__ import annotations

from functools import wraps
from typing import Any

import click

from znoded.cli.connection.options import connection_options
from znoded.cli.connection.zk_client import Command, Connection
from znoded.cli.subtree.moment import FORMS, Moment, MomentType
from znoded.cli.subtree.tree_reader import LiveTree, typo_hints


def reader_options(command: Command) -> Command:
    """Add the connection options and `--at` to a click command, and pass it a `TreeReader` as `tree`."""

    @click.option("--at", type=MomentType(), help=f"Read the past: {FORMS}.")
    @connection_options
    @wraps(command)
    def with_tree(connection: Connection, at: Moment | None, **others: Any) -> int | None:
        path = others.get("path") or others["paths"][0]
        if at is not None:
            from znoded.cli.subtree.past_tree import PastTree  # only the past needs the HTTP client
            from znoded.cli.subtree.revisions import revision_at

            history = connection.admin
            with revision_at(history, at) as revision:
                past = PastTree(connection, history, revision)
                with typo_hints(past, path):
                    return command(tree=past, **others)
        with connection.open() as client, typo_hints(live := LiveTree(connection, client), path):
            return command(tree=live, **others)

    return with_tree
