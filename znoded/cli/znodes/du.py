"""`znoded du`: the sizes of a subtree. A server sums them up if it can; otherwise the command walks the tree."""

from __future__ import annotations

import click
from kazoo.exceptions import NoAuthError

from znoded.cli.connection.kazoo_errors import RequestFailed, failure
from znoded.cli.connection.options import connection_options, path_argument
from znoded.cli.connection.zk_client import Connection
from znoded.cli.output import Coloured, is_terminal, json_option, print_json, print_table, warn
from znoded.cli.subtree.moment import FORMS, Moment, MomentType
from znoded.cli.subtree.past_tree import PastTree
from znoded.cli.subtree.revisions import revision_at
from znoded.cli.subtree.sizes import Query, fetch_sizes
from znoded.cli.subtree.tree_reader import LiveTree, TreeReader, typo_hints
from znoded.cli.subtree.walk import Walk
from znoded.common.units import counted
from znoded.tree.sizes import MAX_DEPTH, MAX_ROWS, ORDERS, SizeReport, SizeRow, Sizes

TERMINAL_ROWS = 40


@click.command()
@path_argument("/")
@click.option("-d", "--depth", type=click.IntRange(0, MAX_DEPTH), default=1, show_default=True, help="Levels to list.")
@click.option(
    "-n",
    "--count",
    type=click.IntRange(1, MAX_ROWS),
    help=f"List only so many.  [default: {TERMINAL_ROWS} on a terminal, else {MAX_ROWS}]",
)
@click.option("--sort", "order", type=click.Choice(ORDERS), default=ORDERS[0], show_default=True, help="Largest first.")
@click.option("--at", type=MomentType(), help=f"Read the past: {FORMS}.")
@json_option
@connection_options
def du(
    connection: Connection,
    path: str,
    depth: int,
    count: int | None,
    order: str,
    at: Moment | None,
    as_json: bool,
) -> int:
    """Show znodes, bytes and ephemerals per child, largest first."""
    query = Query(path, depth, count or (TERMINAL_ROWS if is_terminal() and not as_json else MAX_ROWS), order)
    if at is None:
        report = _measure_current(connection, query)
    else:
        history = connection.admin
        with revision_at(history, at) as revision:
            report = _walk_sizes(PastTree(connection, history, revision), query)
    if as_json:
        print_json(report)
    else:
        _print(report)
    for denied in report["denied"]:
        warn(failure(denied, NoAuthError()).message)
    if unnamed := report["denied_count"] - len(report["denied"]):
        warn(f"{path}: permission denied for {counted(unnamed, 'more znode')}")
    return 1 if report["denied_count"] else 0


def _measure_current(connection: Connection, query: Query) -> SizeReport:
    """Measure the current subtree through an admin listener, falling back to a walk over the client port."""
    if connection.admin_urls and not connection.hosts:
        with typo_hints(PastTree(connection, connection.admin, None), query.path):
            return fetch_sizes(connection, connection.admin, query)
    with connection.open() as client:
        tree = LiveTree(connection, client)
        try:
            listener = connection.admin if connection.admin_urls else connection.admin_if_found()
            report = None if listener is None else fetch_sizes(connection, listener, query)
        except click.ClickException as error:
            report = None
            if connection.admin_urls and not isinstance(error, RequestFailed):
                warn(f"counting through --hosts, since {error.message}")
        return report if report is not None and _is_denied_too(tree, report) else _walk_sizes(tree, query)


def _is_denied_too(tree: LiveTree, report: SizeReport) -> bool:
    """Return whether the paths that the admin listener's size `report` lists as denied are denied to this session too.

    The session may be allowed more, because of the client's address, its certificate or `--add-auth`.
    """
    denied = report["denied"]
    return len(denied) == report["denied_count"] and all(each.stat is None for each in tree.read(denied))


def _walk_sizes(tree: TreeReader, query: Query) -> SizeReport:
    sizes = Sizes(query.path.encode(), query.depth, query.limit, query.order)
    above = query.path.rstrip("/").count("/")
    with typo_hints(tree, query.path):
        for (path, stat, *_), _ in Walk(tree, query.path, label="Reading znodes"):
            if stat is not None:
                level = path.rstrip("/").count("/") - above
                sizes.add(level, path.encode(), stat.data_length, bool(stat.ephemeral_owner))
            elif path == query.path:
                raise NoAuthError
            else:
                sizes.deny(path.encode())
    return sizes.report()


def _print(report: SizeReport) -> None:
    rows: list[SizeRow | SizeReport] = [*report["children"], report]
    if is_terminal():
        cells: list[list[object]] = [
            [f"{row['znodes']:,}", _size_text(row["bytes"]), f"{row['ephemerals']:,}", row["path"]] for row in rows
        ]
        cells[-1] = [Coloured(each, "bold") for each in (*cells[-1][:3], f"{report['path']}  (total)")]
    else:
        cells = [[row["znodes"], row["bytes"], row["ephemerals"], row["path"]] for row in rows]
    print_table(("ZNODES", "BYTES", "EPHEMERALS", "PATH"), cells)
    if report["omitted"]:
        warn(f"{report['omitted']} more are in the total, but not listed; -n lists up to {MAX_ROWS}")


def _size_text(size_bytes: int) -> str:
    power = min(max(size_bytes.bit_length() - 1, 0) // 10, 4)
    return f"{size_bytes / 1024**power:.1f} {'KMGT'[power - 1]}iB" if power else f"{size_bytes} B"
