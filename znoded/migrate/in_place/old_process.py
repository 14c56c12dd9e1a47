"""Finds the process of this machine's ZooKeeper in /proc, and reads its flags as Java does."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from znoded.common.input_files import MAX_TEXT_BYTES, read_bytes
from znoded.config.zoo_cfg import NO_JVM, Jvm

#: The options of `java` whose value is the next argument.
_WITH_VALUE = re.compile(
    r"-cp|-classpath|-p|--([a-z-]+-path|add-[a-z]+|limit-modules|patch-module|enable-native-access)"
)
#: Matches the name of ZooKeeper's main class or jar.
_SERVER = re.compile(r"zookeeper|QuorumPeer", re.IGNORECASE)
_OPTIONS_FILE = "-XX:VMOptionsFile="
_QUOTED = r"""(["'])(.*?)\1"""
#: A quoted string in an @file. It may contain escapes, and ends at the end of its line at the latest.
_QUOTED_IN_FILE = r"""(["'])((?:\\\r\n|\\.|(?!\1)[^\\\r\n])*)\1?"""
_ESCAPES = {"n": "\n", "r": "\r", "t": "\t", "f": "\f"}


def find_jvm(zoo_cfg: str) -> Jvm:
    """Find the JVM that runs ZooKeeper with this zoo.cfg, by any path to the file. Return `NO_JVM` if there is none."""
    found = []
    for home in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # the process has exited
            if jvm := _Process(home).as_jvm(zoo_cfg):
                found.append(jvm)
    if len(found) > 1:
        return Jvm(gap=f"{' and '.join(each.name for each in found)} run with the same zoo.cfg")
    return found[0] if found else NO_JVM


class _Process:
    """Inspects one process through /proc. For another user's process, only the command line may be readable."""

    def __init__(self, home: Path) -> None:
        self._home, self._name, self._gap = home, f"ZooKeeper's process {home.name}", ""

    def as_jvm(self, zoo_cfg: str) -> Jvm | None:
        """Describe this process as a `Jvm` if it runs ZooKeeper with `zoo_cfg`, else return None. Raises OSError."""
        program, *arguments = os.fsdecode((self._home / "cmdline").read_bytes()).split("\0")
        if os.path.basename(program) != "java" and (self._home / "comm").read_bytes() != b"java\n":
            return None
        entries = self._read(f"{self._home}/environ", "the environment").split("\0")
        variables = dict(entry.partition("=")[::2] for entry in entries)
        first, launcher, last = (
            _words(variables.get(name, "")) for name in ("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS")
        )
        options, rest = [], self._expand([*launcher, *arguments])
        while (argument := next(rest, "")).startswith("-"):
            options.append(argument)
            if _WITH_VALUE.fullmatch(argument):
                next(rest, "")
        if not (_SERVER.search(argument) and any(_is_same(self._path(each), zoo_cfg) for each in rest)):
            return None
        flags = (*self._expand(first), *options, *self._expand(last))
        directory = os.readlink(self._home / "cwd") if os.path.exists(self._home / "cwd") else ""
        return Jvm(self._name, flags, directory if _is_same(directory, self._path("")) else "", self._gap)

    def _expand(self, arguments: Iterable[str]) -> Iterator[str]:
        """Yield the JVM arguments, replacing each @file and -XX:VMOptionsFile with the arguments in that file."""
        for each in arguments:
            if each.startswith("@"):
                yield from _file_words(self._read(self._path(each[1:]), f"the file {each[1:]!r}"))
            elif (path := each.removeprefix(_OPTIONS_FILE)) != each:
                yield from _words(self._read(self._path(path), f"the file {path!r}"))
            else:
                yield each

    def _path(self, path: str) -> str:
        """Translate a path used by the inspected process, which may be in a container, into a path that we can open."""
        if not os.path.isabs(path):
            return f"{self._home}/cwd/{path}"
        return f"{self._home}/root{path}" if os.path.exists(self._home / "root") else path

    def _read(self, path: str, what: str) -> str:
        with suppress(OSError):
            if os.path.isfile(path):  # a pipe might never end
                return os.fsdecode(read_bytes(path, MAX_TEXT_BYTES))
        self._gap = f"{what} of {self._name} cannot be read"
        return ""


def _is_same(one: str, other: str) -> bool:
    return os.path.exists(one) and os.path.samefile(one, other)


def _words(text: str) -> list[str]:
    """Split an environment variable such as JAVA_TOOL_OPTIONS into arguments, honouring quotes."""
    return [re.sub(f"(?s){_QUOTED}", r"\2", word[0]) for word in re.finditer(rf"(?s)(?:{_QUOTED}|\S)+", text)]


def _file_words(text: str) -> Iterator[str]:
    """Split a Java @file into arguments. In `word#comment`, the word is dropped along with the comment."""

    def unquoted(quoted: re.Match[str]) -> str:
        return re.sub(r"\\(?:[\r\n]\s*|(.))", lambda escape: _ESCAPES.get(escape[1], escape[1] or ""), quoted[2])

    for word in re.finditer(rf"(?s)(?:{_QUOTED_IN_FILE}|(#[^\r\n]*)|\S)+", text):
        if word[3] is None:
            yield re.sub(f"(?s){_QUOTED_IN_FILE}", unquoted, word[0])
