"""The read-only commands `znoded ls`, `tree`, `get` and `stat`."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence

import click

from znoded.cli.connection.options import path_argument
from znoded.cli.output import (
    Coloured,
    Name,
    as_text,
    exact,
    is_terminal,
    json_option,
    preview,
    print_json,
    print_json_list,
    print_line,
    print_table,
    printable,
    session_text,
    time_text,
    value_fields,
    warn,
)
from znoded.cli.subtree.paths import child_path
from znoded.cli.subtree.reader_options import reader_options
from znoded.cli.subtree.tree_reader import TreeReader, Znode, missing_hint, read_one, report_denied, stat_fields
from znoded.cli.subtree.walk import Walk

HEX_LINE_BYTES = 16
#: Only so many missing paths of one `get` have a hint, since each takes several requests.
MAX_HINTS = 5


@click.command()
@path_argument("/")
@click.option("-l", "--long", "is_long", is_flag=True, help="Show size, children, version, time and owner.")
@click.option("-R", "-r", "--recursive", is_flag=True, help="List the full paths of PATH and all below it.")
@json_option
@reader_options
def ls(tree: TreeReader, path: str, is_long: bool, recursive: bool, as_json: bool) -> int:
    """List the children of a znode."""
    walk, names = Walk(tree, path), [] if recursive else tree.children(path)
    znodes = (each for each, _ in walk) if recursive else tree.read(child_path(path, name) for name in names if is_long)
    key, labels = ("path", (each.path for each in znodes)) if recursive else ("name", iter(names))
    if as_json and is_long:
        print_json([{key: getattr(each, key), "stat": each.stat and stat_fields(each.stat)} for each in znodes])
    elif as_json:
        print_json(list(labels))
    elif is_long:
        rows = (_long_row(exact(getattr(each, key)), each) for each in znodes)
        print_table((key.upper(), "BYTES", "CHILDREN", "VERSION", "MODIFIED", "SESSION"), rows)
    else:
        for label in labels:
            print_line(exact(label))
    return report_denied(tree, walk.denied)


def _long_row(label: str, znode: Znode) -> tuple[object, ...]:
    name, stat = Coloured(Name(label), _colour(znode)), znode.stat
    if stat is None:
        return name, None, None, None, None, None
    owner = session_text(stat.ephemeral_owner)
    return name, stat.data_length, stat.num_children, stat.version, time_text(stat.mtime), owner


def _colour(znode: Znode) -> str:
    if znode.stat is None:
        return "red"
    return "yellow" if znode.stat.ephemeral_owner else "blue" if znode.stat.num_children else ""


@click.command("tree")
@path_argument("/")
@click.option("-d", "--depth", type=click.IntRange(0), help="Show only so many levels.")
@click.option("-v", "--values", is_flag=True, help="Show the beginning of each value; with --json, all of it.")
@json_option
@reader_options
def tree_(tree: TreeReader, path: str, depth: int | None, values: bool, as_json: bool) -> int:
    """Show a subtree. In a pipe it prints one full path per line."""
    is_silent = sys.stdout.seekable() and not is_terminal()  # a bar would garble a pager's screen
    walk = Walk(tree, path, full=values, depth=depth, label="reading" if is_silent else "")
    if as_json:
        print_json_list(_fields(znode, values) for znode, _ in walk)
    elif is_terminal():
        _draw(walk, values)
    elif values:
        for znode, _ in walk:
            print_table((), [[exact(znode.path), preview(znode.value) if znode.stat else None]])
    else:
        for znode, _ in walk:
            print_line(exact(znode.path))
    return report_denied(tree, walk.denied)


def _draw(walk: Walk, values: bool) -> None:
    #: Parent path -> (the line prefix for its children, the name of its last child).
    parents: dict[str, tuple[str, str]] = {}
    for znode, names in walk:
        line, indent = znode.path, ""
        if parents:
            indent, last = parents[znode.path.rpartition("/")[0] or "/"]
            line = f"{indent}{'└── ' if znode.name == last else '├── '}{znode.name}"
            indent += "    " if znode.name == last else "│   "
        if names:
            parents[znode.path] = indent, names[-1]
        if znode.stat is None:
            line += "  (permission denied)"
        elif znode.stat.ephemeral_owner:
            line += "  (ephemeral)"
        print_line(f"{line} = {preview(znode.value)}" if values and znode.value else line, _colour(znode))


def _fields(znode: Znode, with_value: bool) -> dict[str, object]:
    value = value_fields(znode.value) if with_value and znode.stat else {}
    return {"path": znode.path, **value, "stat": znode.stat and stat_fields(znode.stat)}


@click.command()
@path_argument(name="paths", metavar="PATH...", nargs=-1)
@json_option
@reader_options
def get(tree: TreeReader, paths: Sequence[str], as_json: bool) -> int:
    """Print the value of a znode. In a pipe it prints the exact bytes.

    With several paths, it prints each path on a line, and then its value and a newline. --json then prints a list.
    """
    if paths[1:]:
        return _get_several(tree, paths, as_json)
    znode, _ = read_one(tree, paths[0], full=True)
    if as_json:
        print_json(_fields(znode, with_value=True))
    else:
        _print_value(znode.value)
    return 0


def _get_several(tree: TreeReader, paths: Sequence[str], as_json: bool) -> int:
    """Print the znodes that can be read, name the others, and return the exit status."""
    found, denied = set[str](), list[str]()

    def readable() -> Iterator[Znode]:
        for znode in tree.read(paths, full=True):
            found.add(znode.path)
            if znode.stat:
                yield znode
            else:
                denied.append(znode.path)

    if as_json:
        print_json_list(_fields(znode, with_value=True) for znode in readable())
    for znode in () if as_json else readable():
        print_line(znode.path, "bold")
        sys.stdout.flush()  # the value bypasses the text buffer
        _print_value(znode.value, end=b"\n")
    sys.stdout.flush()
    for count, path in enumerate(missing := [each for each in paths if each not in found]):
        warn(f"{path}: no such znode{missing_hint(tree, path) if count < MAX_HINTS else ''}")
    return report_denied(tree, denied) or int(bool(missing))


def _print_value(value: bytes | None, end: bytes = b"") -> None:
    if not is_terminal():
        sys.stdout.buffer.write((value or b"") + end)
    elif not value:
        warn("(null)" if value is None else "(empty)")
    elif (text := as_text(value)) is not None:
        print(printable(text, keep="\n\t").removesuffix("\n"))
    else:
        for start in range(0, len(value), HEX_LINE_BYTES):
            part = value[start : start + HEX_LINE_BYTES]
            letters = "".join(chr(byte) if ord(" ") <= byte <= ord("~") else "." for byte in part)
            print(f"{start:08x}  {part.hex(' '):<{3 * HEX_LINE_BYTES}} {letters}")


@click.command()
@path_argument()
@json_option
@reader_options
def stat(tree: TreeReader, path: str, as_json: bool) -> None:
    """Show the revisions, times, versions and owner of a znode."""
    _, found = read_one(tree, path)
    if as_json:
        print_json(stat_fields(found))
    else:
        times = {"ctime": time_text(found.ctime), "mtime": time_text(found.mtime)}
        print_table((), (stat_fields(found) | times).items())
