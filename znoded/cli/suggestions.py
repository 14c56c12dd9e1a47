"""What a user may have meant by a command or a name that does not exist."""

from __future__ import annotations

import re
from collections.abc import Iterable

import click

#: Longer names take too long to compare.
MAX_NAME_CHARACTERS = 100
#: What zkCli, zkServer.sh, etcdctl, consul and the shell call our commands.
_OTHER_NAMES = {
    "add": "set",
    "agent": "serve",
    "cat": "get",
    "del": "rm",
    "delete": "rm",
    "deleteall": "rm",
    "getacl": "acl",
    "list": "ls",
    "ls": "list",
    "mkdir": "create",
    "put": "set",
    "remove": "rm",
    "rm": "remove",
    "run": "serve",
    "setacl": "acl",
    "start": "serve",
}


def with_suggestion(error: click.UsageError) -> click.UsageError:
    """The error of an unknown command in any group, with the likely names. Any other error stays as it is.

    Click suggests commands only in its latest releases, and never those that are loaded on demand.
    """
    context, typed = error.ctx, re.match(r"No such command ['\"](.*)['\"]\.$", error.message)
    if not (typed and context and isinstance(context.command, click.Group)):
        return error
    import difflib

    name, names = typed[1].lower(), context.command.list_commands(context)
    known = [each for each in (name, _OTHER_NAMES.get(name)) if each in names]
    longer = [each for each in names if len(name) > 1 and each.startswith(name)]
    likely = known or list(dict.fromkeys([*difflib.get_close_matches(name, names, cutoff=0.65), *longer]))[:3]
    advice = f" Did you mean {' or '.join(map(repr, likely))}?" if likely else ""
    return click.UsageError(error.message + advice, context)


def similar_name(typed: str, names: Iterable[str]) -> str | None:
    """The name that `typed` looks like a slip for. One that differs only in its numbers is another of a series."""
    import difflib

    series = re.sub(r"\d+", "0", typed)
    others = {
        name.lower(): name for name in names if len(name) <= MAX_NAME_CHARACTERS and re.sub(r"\d+", "0", name) != series
    }
    close = difflib.get_close_matches(typed.lower(), others, 1, cutoff=0.65 if len(typed) == 3 else 0.75)
    return others[close[0]] if close else None
