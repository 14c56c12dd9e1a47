"""Suggests corrections ("Did you mean ...?") for mistyped commands and names, and `--` before a dash."""

from __future__ import annotations

import re
from collections.abc import Iterable

import click

#: Longer names take too long to compare.
MAX_NAME_CHARACTERS = 100
#: A command's name in zkCli, zkServer.sh, etcdctl, consul or the shell -> its name in znoded.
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
#: The arguments that are the user's own text, so that a dash in them need not mean an option.
_FREE_ARGUMENTS = {"value": "a VALUE that begins with a dash", "command": "the COMMAND"}


def with_suggestion(error: click.UsageError) -> click.UsageError:
    """Add likely command names to a "No such command" error, and `--` if a value may have been taken for an option.

    Click suggests commands only in its latest releases, and never those that are loaded on demand.
    """
    context, typed = error.ctx, re.match(r"No such command ['\"](.*)['\"]\.$", error.message)
    is_bad_file = isinstance(error, click.BadParameter) and error.param and error.param.name == "file"  # -foo is -f oo
    if context and (isinstance(error, click.NoSuchOption) or is_bad_file):
        for each in context.command.params:
            if isinstance(each, click.Argument) and (text := _FREE_ARGUMENTS.get(str(each.name))):
                return click.UsageError(f"{error.format_message()}\nPut -- before {text}.", context)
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
    """Return the name that `typed` is probably a typo of, or None. Names that differ only in digits do not count."""
    import difflib

    series = re.sub(r"\d+", "0", typed)
    others = {
        name.lower(): name for name in names if len(name) <= MAX_NAME_CHARACTERS and re.sub(r"\d+", "0", name) != series
    }
    close = difflib.get_close_matches(typed.lower(), others, 1, cutoff=0.65 if len(typed) == 3 else 0.75)
    return others[close[0]] if close else None
