"""`znoded find`: lists or deletes the znodes of a subtree that pass some tests."""

from __future__ import annotations

import fnmatch
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import nullcontext, suppress

import click
from kazoo.exceptions import BadVersionError, NoAuthError, NoNodeError

from znoded.cli.connection.options import connection_options, path_argument
from znoded.cli.connection.zk_client import Connection
from znoded.cli.output import exact, json_option, print_json, print_table, warn
from znoded.cli.subtree.age import Age
from znoded.cli.subtree.present import require_outside_system
from znoded.cli.subtree.tree_reader import GET_CHILDREN2, GET_DATA, LiveTree, Znode, report_denied, typo_hints
from znoded.cli.subtree.undo import deletion_undo
from znoded.cli.subtree.walk import Walk
from znoded.cli.subtree.writer import Writer
from znoded.cli.subtree.writes import REFUSALS, Action, Plan, Write
from znoded.cli.znodes.older_than import OlderThan
from znoded.common.units import DURATION_FORM, counted, duration_ms
from znoded.jute.stat import Stat

Test = Callable[[bytes | None, Stat], object]
#: A pattern with N repeats takes up to size^(N+1) steps, during which Python may handle no signal. A search that
#: exceeds both of these can take minutes.
LONG_VALUE_BYTES = 512
LONG_SEARCH_STEPS = LONG_VALUE_BYTES**3
#: Such a search tries so many start positions at a time.
STRIDE = 32
_GLOBAL_FLAGS = re.compile(r"\A(\s*\(\?[aimsux]+\))+")


def _regex(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text, re.MULTILINE)
    except (re.error, OverflowError, RecursionError) as error:
        raise click.BadParameter(f"not a regular expression: {error}") from error


def _age_ms(text: str) -> int:
    """Parse `--older-than`. A unit is required: a bare number is days in find(1), but seconds in our other options."""
    if (age_ms := duration_ms(text)) is None:
        raise click.BadParameter(f"{text!r} is not {DURATION_FORM}")
    return age_ms


@click.command()
@path_argument("/")
@click.option("--name", metavar="GLOB", default="*", help="The last part of the path matches, such as 'lock-*'.")
@click.option("--value", metavar="REGEX", type=_regex, help="The value contains a match.")
@click.option("--ephemeral", is_flag=True, help="It belongs to a session.")
@click.option("--empty", is_flag=True, help="It has neither a value nor children.")
@click.option("--older-than", "age_ms", metavar="AGE", type=_age_ms, help="Last written over AGE ago, such as 7d.")
@click.option("--delete", is_flag=True, help="Delete the matches without children; ephemerals only with --ephemeral.")
@json_option
@connection_options
def find(
    connection: Connection,
    path: str,
    name: str,
    value: re.Pattern[str] | None,
    ephemeral: bool,
    empty: bool,
    age_ms: int | None,
    delete: bool,
    as_json: bool,
) -> int:
    """Find znodes by name, value, kind or age. It prints the paths in a subtree that pass all given tests."""
    if "/" in name:
        raise click.UsageError("--name is matched against the last part of a path, which has no slash")
    if delete:
        require_outside_system(connection, path, "delete in")
    with connection.open(writes=delete) as client, typo_hints(tree := LiveTree(connection, client), path):
        older_than = None if age_ms is None else OlderThan(tree, age_ms)
        tests: list[Test] = []
        if ephemeral:
            tests.append(lambda _, stat: stat.ephemeral_owner)
        if empty:
            tests.append(lambda _, stat: not (stat.data_length or stat.num_children))
        if value:
            tests.append(lambda data, _: _has_match(value, data or b""))
        if delete and path == "/" and name == "*" and not (tests or older_than):
            raise click.UsageError("--delete in / needs a test, such as --empty")
        matches, read_count, denied = _search(tree, path, name, tests, older_than, bool(value), delete)
        unproved = []
        if older_than:
            ages = older_than.ages(path, matches)
            matches = {each: stat for each, stat in matches.items() if ages[each] is Age.OLD}
            if unproved := [each for each, age in ages.items() if age is Age.UNPROVED]:
                _warn_of_unproved(unproved)
        for each in () if as_json else matches:  # before any is deleted
            exact(each)
        leaves = {
            each: stat
            for each, stat in matches.items()
            if delete and each != "/" and not stat.num_children and (ephemeral or not stat.ephemeral_owner)
        }
        znodes = [Znode(each, stat) for each, stat in leaves.items()]
        writes = tuple(Write(Action.DELETE, znode, (*REFUSALS, BadVersionError)) for znode in znodes)
        writer = Writer(tree, Plan(writes, expected=leaves))
        undo = None if all(stat.ephemeral_owner for stat in leaves.values()) else deletion_undo(tree, znodes)
        try:
            with undo.around(writer) if undo else nullcontext():
                writer.run("deleting")
        finally:  # list the deleted paths even after an interrupt
            deleted = [each for each in leaves if each in writer.changed]
            if not as_json:
                print_table((), ([each] for each in (deleted if delete else matches)))
        refused = [each for each, error in writer.skipped.items() if isinstance(error, NoAuthError)]
        status = report_denied(tree, [*denied, *refused])
    if as_json:
        outcome = {"deleted": deleted, "refused": refused} if delete else {}
        outcome |= {"unproved": unproved} if unproved else {}
        print_json({"paths": list(matches), "read": read_count, "denied": denied, **outcome})
    gone = sum(isinstance(error, NoNodeError) for error in writer.skipped.values())
    if delete and (kept := len(matches) - len(deleted) - len(refused) - gone):
        warn(f"kept {counted(kept, 'znode')}: with children, changed meanwhile, or ephemeral without --ephemeral")
    if denied:
        warn(f"{counted(len(denied), 'znode')} could not be read, and nothing below was searched")
    return status or int(bool(unproved))


def _has_match(pattern: re.Pattern[str], value: bytes) -> bool:
    """Return whether `value` contains a match. A long search goes in strides, so that a signal can end it."""
    text, repeats = value.decode(errors="surrogateescape"), sum(map(pattern.pattern.count, "*+{"))
    if len(value) > LONG_VALUE_BYTES and len(value) ** (repeats + 1) > LONG_SEARCH_STEPS:
        body = _GLOBAL_FLAGS.sub("", pattern.pattern) + ("\n" if pattern.flags & re.VERBOSE else "")
        with suppress(re.error):  # global flags after a comment
            in_stride = re.compile(f"(?s:.{{0,{STRIDE - 1}}}?)(?:{body})", pattern.flags)
            return any(in_stride.match(text, start) for start in range(0, len(text) + 1, STRIDE))
    return bool(pattern.search(text))


def _warn_of_unproved(paths: list[str]) -> None:
    count = f"{counted(len(paths), 'znode')} of unproved age, such as {paths[0]}"
    reason = "neither a history nor another znode shows when the last child was deleted, so it may be a lock in use"
    warn(f"left out {count}: {reason}; --json lists them, for `znoded rm`")


class _SearchedTree(LiveTree):
    """Reads only the values that a search needs. Unlike `exists`, a listing needs the read permission everywhere."""

    def __init__(self, live: LiveTree, needs_value: Callable[[str], object]) -> None:
        super().__init__(live.connection, live.client)
        self._needs_value = needs_value

    def read(self, paths: Iterable[str], *, full: bool = False) -> Iterator[Znode]:
        return self.read_with(paths, lambda path: (GET_DATA if self._needs_value(path) else GET_CHILDREN2,))


def _search(
    tree: LiveTree,
    root: str,
    glob: str,
    tests: list[Test],
    older_than: OlderThan | None,
    needs_values: bool,
    will_delete: bool,
) -> tuple[dict[str, Stat], int, list[str]]:
    """Find the znodes whose name matches `glob` and that pass `tests`. Return (matches, number read, denied paths)."""
    pattern = re.compile(fnmatch.translate(glob))

    def has_name(path: str) -> object:
        return pattern.match(path.rpartition("/")[2])

    searched = _SearchedTree(tree, lambda path: needs_values and has_name(path))
    walk, matches, count = Walk(searched, root, system=not will_delete, label="searching"), {}, 0
    for (path, stat, value, _, _), _ in walk:
        if stat is None:
            continue
        if older_than:
            older_than.add(path, stat)
        if has_name(path) and all(test(value, stat) for test in tests):
            matches[path] = stat
        count += 1
    return matches, count, sorted(walk.denied)
