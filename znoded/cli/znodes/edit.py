"""`znoded edit`: changes a value in the user's editor."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import click

from znoded.cli.connection.options import connection_options, path_argument
from znoded.cli.connection.zk_client import Connection
from znoded.cli.output import is_terminal, json_option, print_json, printable, warn
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tenant_roles import require_policies_kept
from znoded.cli.subtree.tree_reader import LiveTree, Znode, stat_fields, typo_hints
from znoded.cli.subtree.writer import Writer
from znoded.cli.subtree.writes import Action, Plan, Write
from znoded.cli.znodes.edited_value import broken_json, without_added_newline
from znoded.cli.znodes.writing import MAX_VALUE_BYTES
from znoded.common.platforms import IS_POSIX
from znoded.jute.stat import Stat


@click.command()
@path_argument()
@click.option("--keep-newline", is_flag=True, help="Store a final newline also if the value had none.")
@click.option("--allow-invalid-json", is_flag=True, help="Save a value that is no longer JSON, instead of refusing.")
@click.option("--ask", is_flag=True, help="On a terminal, ask what to do with such a value, such as edit it again.")
@json_option
@connection_options
def edit(
    connection: Connection, path: str, keep_newline: bool, allow_invalid_json: bool, ask: bool, as_json: bool
) -> None:
    """Change a value in $VISUAL or $EDITOR. If the znode has changed meanwhile, your text is kept in a file instead."""
    file = None
    try:
        with connection.open(writes=True) as client, typo_hints(tree := LiveTree(connection, client), path):
            value, stat = tree.result(lambda: client.get_async(path))
            old, stats = value or b"", {path: Stat(*stat)}
            # The directory stays private even if the editor replaces the file. The suffix selects syntax highlighting.
            file = Path(tempfile.mkdtemp(prefix="znoded-edit-"), re.sub(r"[^A-Za-z0-9.]", "_", path)[-100:])
            file.touch(0o600)
            file.write_bytes(old)
            new = _edit_value(path, file, old, keep_newline, allow_invalid_json, ask)
            if new != old:
                require_policies_kept(tree, {path: new})
                writer = Writer(tree, Plan((Write(Action.SET_VALUE, Znode(path, None, new)),), stats, is_guarded=True))
                writer.run("saving")
                stats = writer.stats
    except (click.ClickException, click.Abort, KeyboardInterrupt) as error:
        if file and file.exists():
            if isinstance(error, click.ClickException):
                raise click.ClickException(printable(f"{error.message}; your text is kept in {file}")) from error
            warn(f"your text is kept in {file}")
        raise
    shutil.rmtree(file.parent, ignore_errors=True)
    if as_json:
        print_json({"path": path, "changed": new != old, "stat": stat_fields(stats[path])})
    elif new == old:
        warn(f"{path}: unchanged, so nothing was written")


def _edit_value(path: str, file: Path, old: bytes, keep_newline: bool, allow_invalid_json: bool, ask: bool) -> bytes:
    """Run the editor, and return the value to store. Raises ClickException for broken JSON, unless it is allowed."""
    while True:
        _run_editor(file)
        new = file.read_bytes() if keep_newline else without_added_newline(old, file.read_bytes())
        if allow_invalid_json or not (error := broken_json(old, new)):
            return new
        reason = f"{path} was JSON, but the new value is not: {error}"
        if not ask or not all(stream and stream.isatty() for stream in (sys.stdin, sys.stdout, sys.stderr)):
            raise Refusal(reason, "--ask offers to edit it again, and --allow-invalid-json saves it")
        warn(reason)
        choices = click.Choice(["y", "n", "e"], case_sensitive=False)
        answer = click.prompt("Save it anyway? y: yes, n: no, e: edit again", "e", type=choices, show_choices=False)
        if answer == "y":
            return new
        if answer == "n":
            raise click.ClickException("nothing was written")


def _run_editor(file: Path) -> None:
    """Run the user's editor on the file, leaving Ctrl-C to the editor. Raises ClickException."""
    editor = os.environ.get("VISUAL") or os.environ.get("EDITOR") or ("vi" if IS_POSIX else "notepad")
    command = f"trap : INT; {editor} {shlex.quote(str(file))}" if IS_POSIX else f'{editor} "{file}"'
    handler = signal.signal(signal.SIGINT, lambda *_: None)
    try:
        status = subprocess.call(command, shell=True, stdout=None if is_terminal() else sys.__stderr__)
    finally:
        signal.signal(signal.SIGINT, handler)
    if status:
        raise click.ClickException(f"nothing was written: '{editor}' ($VISUAL or $EDITOR) ended with status {status}")
    if file.stat().st_size > MAX_VALUE_BYTES:
        raise click.ClickException(f"nothing was written: the value is larger than {MAX_VALUE_BYTES} bytes")
