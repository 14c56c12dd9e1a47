"""Shell completion that escapes znode names. Any client can choose a name, so the shell must not interpret it."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable

from click.shell_completion import BashComplete, CompletionItem, FishComplete, add_completion_class, split_arg_string

_SPECIAL = re.compile(r"[^\w/.+@%-]")
#: Wide and no-break spaces, the soft hyphen and the joiners: not `isprintable`, but harmless on a terminal.
_SPACES_AND_JOINERS = re.compile(r"[^\S\0-\x9f\u2028\u2029]|[\xad\u200b-\u200d\u2060]")
#: The shells for which an inserted completion is quoted.
_QUOTING_SHELLS = ("bash_complete", "zsh_complete", "fish_complete")


class _Bash(BashComplete):
    """Bash completion that escapes candidates, and rejoins words that bash split at `:` or `=` (`--hosts=zk1:2181`)."""

    #: The part of the current word that bash does not replace.
    _kept = ""
    _is_in_quotes = False

    def get_completion_args(self) -> tuple[list[str], str]:
        text, count = os.environ["COMP_WORDS"], int(os.environ["COMP_CWORD"]) + 1
        words = [*(text.split("\n") if "\n" in text else text.split(" ")), ""][:count]
        joined: list[str] = []
        for before, word in zip(["", *words], words, strict=False):
            if joined and (word in (":", "=") or before in (":", "=")):
                joined[-1] += word
            else:
                joined.append(word)
        *arguments, current = ("".join(split_arg_string(word)) for word in joined)
        replaced = "" if words[-1] in (":", "=") else words[-1]
        self._kept = "".join(split_arg_string(joined[-1].removesuffix(replaced)))
        self._is_in_quotes = bool(re.search(r"""(?<!\\)["']""", replaced))
        return arguments[1:], current

    def get_completions(self, args: list[str], incomplete: str) -> list[CompletionItem]:  # type: ignore[type-arg,unused-ignore]
        items = super().get_completions(args, incomplete)
        return [each for each in items if not (self._is_in_quotes and re.search(r"""["'$`\\!*?\[]""", each.value))]

    def format_completion(self, item: CompletionItem) -> str:  # type: ignore[type-arg,unused-ignore]
        value = item.value.removeprefix(self._kept)
        if item.type == "plain" and not self._is_in_quotes:
            value = _SPECIAL.sub(r"\\\\\\\g<0>", value)  # the script's `read` removes one level of backslashes
        return f"{item.type},{value}"


class _Fish(FishComplete):
    """Fish completion that allows commas. Click's own script cuts a path at a comma, and so offers the wrong znode."""

    source_template = FishComplete.source_template.replace('string split ","', 'string split --max 1 ","')


def register_shells() -> None:
    """Replace Click's completion for bash and fish with versions that handle special characters in znode names."""
    add_completion_class(_Bash)
    add_completion_class(_Fish)


def safe_to_offer(paths: Iterable[str]) -> list[str]:
    """Return the paths that are safe as completions, sorted: harmless on a terminal, and quoted if they need it."""
    is_quoted = os.environ.get("_ZNODED_COMPLETE") in _QUOTING_SHELLS
    harmless = (path for path in paths if _SPACES_AND_JOINERS.sub("", path).isprintable())
    return sorted(path for path in harmless if is_quoted or not _SPECIAL.search(path))
