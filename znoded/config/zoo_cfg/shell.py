"""Reads the variable assignments of a shell script such as java.env, without running any of it.

Quotes, line continuations, `export`, `+=`, `$NAME`, `${NAME}`, `${NAME:-default}` and `source` are understood. The
output of a command is `UNKNOWN`. Conditions are not evaluated: every branch is read, and what it changes is remembered.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping

from znoded.common.input_files import read_text

#: A placeholder in a value for text that could only be known by running the script.
UNKNOWN = "\0"
MAX_FILES = 32
MAX_VALUE_CHARACTERS = 1 << 17

_SUBSTITUTION = r"""\$\((?:[^()]|\((?:[^()]|\([^()]*\))*\))*\)|`[^`]*`|\$\{(?:[^{}]|\{[^{}]*\})*\}"""
_DOUBLE_QUOTED = rf'''"(?:\\.|{_SUBSTITUTION}|\$(?![({{])|[^"\\$`])*"'''
_TOKEN = re.compile(
    rf"""(?P<skip>[^\S\n]+|\\\n|\#[^\n]*)|(?P<operator>&&|\|\||[\n;&|()])"""
    rf"""|(?P<word>(?:\\.|'[^']*'|{_DOUBLE_QUOTED}|{_SUBSTITUTION}|\$(?![({{])|[^\s;&|()'"\\$`])+)""",
    re.DOTALL,
)
_EXPANSION = rf"{_SUBSTITUTION}|\$\w+"
_PART = re.compile(rf"\\.|'[^']*'|{_DOUBLE_QUOTED}|{_EXPANSION}", re.DOTALL)
_PART_IN_QUOTES = re.compile(rf"""\\[\n$`"\\]|{_EXPANSION}""", re.DOTALL)
_ASSIGNMENT = re.compile(r"([A-Za-z_]\w*)(\+?)=(.*)", re.DOTALL)
_DECLARATIONS = {"export", "declare", "typeset", "readonly", "local"}
_HARMLESS_COMMANDS = {"echo", "printf", "test", "[", "[[", "grep"}
_NESTING = {"if": 1, "case": 1, "for": 1, "while": 1, "until": 1, "{": 1, "fi": -1, "esac": -1, "done": -1, "}": -1}
_KEYWORDS = {*_NESTING, "then", "else", "elif", "do"}


class Script:
    """Tracks shell variables across a sequence of script files, without running them."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self.variables = dict(environment)
        #: Each assignment in order: variable, value and file.
        self.assignments: list[tuple[str, str, str]] = []
        #: (variable, text, file) for each text that a variable may or may not contain, depending on a condition.
        self.conditional: list[tuple[str, str, str]] = []
        #: Files that are sourced but were not found.
        self.not_found: list[str] = []
        self._files = 0

    def read(self, path: str, depth: int = 0) -> None:
        """Record the variables that a script assigns. Raises OSError, or ValueError if it is malformed or too large."""
        self._files += 1
        if self._files > MAX_FILES:
            raise ValueError(f"more than {MAX_FILES} files are sourced")
        for words, chained in _commands(read_text(path)):
            while words and words[0] in _KEYWORDS:
                depth += _NESTING.get(words.pop(0), 0)
            if words:
                self._command(words, path, conditional=chained or depth > 0)

    def _command(self, words: list[str], path: str, *, conditional: bool) -> None:
        if words[0] in (".", "source") and len(words) > 1:
            # A command in such a path is nearly always `dirname` of the script itself.
            sourced = self._expand(words[1]).replace(UNKNOWN, os.path.dirname(os.path.abspath(path)))
            if os.path.isfile(sourced):
                self.read(sourced, int(conditional))
            elif not conditional or UNKNOWN in self._expand(words[1]):
                self.not_found.append(words[1])
        elif words[0] == "unset" and not conditional:
            for name in words[1:]:
                self.variables.pop(name, None)
        elif words[0] in _DECLARATIONS or _ASSIGNMENT.fullmatch(words[0]):
            name = ""
            for word in words:
                if match := _ASSIGNMENT.fullmatch(word):
                    name = match[1]
                    self._assign(name, match[3], path, append=bool(match[2]), conditional=conditional)
                elif name:  # the rest of an unquoted value: a shell drops it, systemd's EnvironmentFile keeps it
                    self.conditional.append((name, self._expand(word), path))
        elif words[0] not in _HARMLESS_COMMANDS:  # such as `eval`, `read` or a function: it may set any variable
            text = re.sub(r"""["']|=(?=["']?-D)""", " ", " ".join(map(self._expand, words)))
            self.conditional.append(("", text, path))

    def _assign(self, name: str, word: str, path: str, *, append: bool, conditional: bool) -> None:
        before = self.variables.get(name, "")
        value = (before if append else "") + self._expand(word)
        self.variables[name] = value
        self.assignments.append((name, value, path))
        if conditional:
            changed = value.replace(before, " ", 1) if before and before in value else f"{before} {value}"
            self.conditional.append((name, changed, path))

    def _expand(self, word: str, parts: re.Pattern[str] = _PART) -> str:
        pieces, end, size = [], 0, 0
        for match in parts.finditer(word):
            pieces += [word[end : match.start()], self._part(match[0])]
            end, size = match.end(), size + len(pieces[-1])
            if size > MAX_VALUE_CHARACTERS:
                raise ValueError(f"a value is longer than {MAX_VALUE_CHARACTERS} characters")
        return "".join(pieces) + word[end:]

    def _part(self, part: str) -> str:
        if part[0] == "\\":
            return part[1].strip("\n")
        if part[0] == "'":
            return part[1:-1]
        if part[0] == '"':
            return self._expand(part[1:-1], _PART_IN_QUOTES)
        match = re.fullmatch(r"\$(\w+)|\$\{(\w+)(?:(:?)([-=+?])(.*))?\}", part, re.DOTALL)
        if not match:
            return UNKNOWN
        value = self.variables.get(match[1] or match[2])
        is_set = bool(value) if match[3] else value is not None
        if match[4] == "+":
            return self._expand(match[5]) if is_set else ""
        if match[4] in ("-", "=") and not is_set:
            value = self._expand(match[5])
            if match[4] == "=":
                self.variables[match[2]] = value
        return value or ""


def _commands(text: str) -> Iterator[tuple[list[str], bool]]:
    """Split a script into commands. Yield each one's words (still quoted), and whether it follows `&&` or `||`."""
    text = re.sub(r"\r\n?", "\n", text) + "\n\n"
    words: list[str] = []
    chained, at = False, 0
    while at < len(text):
        token = _TOKEN.match(text, at)
        if token is None:
            line = text.count("\n", 0, at) + 1
            raise ValueError(f"line {line} has a quote or bracket that is not closed")
        at = token.end()
        if token["word"]:
            words.append(token["word"])
        elif token["operator"]:
            yield words, chained
            words, chained = [], token["operator"] in ("&&", "||") or (chained and not words)
