"""Parses a JAAS login configuration: named sections of login modules with their options."""

from __future__ import annotations

import re
from dataclasses import dataclass

_TOKEN = re.compile(
    r"""(?P<skip>\s+|/\*.*?\*/|(?:/|\#)[^\r\n]*)|"(?P<double>(?:\\.|[^"\\\r\n])*)"?|'(?P<single>(?:\\.|[^'\\\r\n])*)'?"""
    r"""|(?P<word>[\w$*.-]+)|(?P<sign>.)""",
    re.DOTALL,
)
_ESCAPES = dict(zip("abfnrtv", "\a\b\f\n\r\t\v", strict=True))
_CONTROL_FLAGS = ("required", "requisite", "sufficient", "optional")


@dataclass(frozen=True, slots=True)
class LoginModule:
    """A login module in a JAAS section: its Java class and its options."""

    class_name: str
    options: dict[str, str]


def parse(text: str) -> dict[str, list[LoginModule]]:
    """Parse a JAAS file into its sections by name. Raises ValueError with a line number, never with a password."""
    tokens = _Tokens(text)
    sections: dict[str, list[LoginModule]] = {}
    while tokens.remain:
        name = tokens.text("the name of a section")
        if name in sections:
            raise ValueError(f"there are two sections {name}")
        sections[name] = []
        tokens.expect("{")
        while not tokens.take("}"):
            sections[name].append(_module(tokens))
        tokens.expect(";")
    return sections


def _module(tokens: _Tokens) -> LoginModule:
    module = LoginModule(tokens.text("the class of a login module"), {})
    tokens.text(" or ".join(_CONTROL_FLAGS), _CONTROL_FLAGS)
    while not tokens.take(";"):
        name = tokens.text("an option or ;")
        tokens.expect("=")
        module.options[name] = tokens.text("a value in double quotes")
    return module


class _Tokens:
    def __init__(self, text: str) -> None:
        self._text = text
        self._tokens = [token for token in _TOKEN.finditer(text) if token["skip"] is None][::-1]

    @property
    def remain(self) -> bool:
        return bool(self._tokens)

    def take(self, sign: str) -> bool:
        found = self.remain and self._tokens[-1]["sign"] == sign
        if found:
            self._tokens.pop()
        return found

    def expect(self, sign: str) -> None:
        if not self.take(sign):
            raise self._error(sign)

    def text(self, expected: str, choices: tuple[str, ...] = ()) -> str:
        token = self._tokens[-1] if self._tokens else None
        if token is None or token["sign"] or (choices and token[0].strip('"').lower() not in choices):
            raise self._error(expected)
        self._tokens.pop()
        return token["word"] or re.sub(r"\\([0-3]?[0-7]{1,2}|.)", _unescape, token["double"] or token["single"] or "")

    def _error(self, expected: str) -> ValueError:
        at = self._tokens[-1].start() if self._tokens else len(self._text.rstrip())
        line = self._text.count("\n", 0, at) + 1
        return ValueError(f"line {line}: expected {expected}")


def _unescape(escape: re.Match[str]) -> str:
    return chr(int(escape[1], 8)) if escape[1][0] in "01234567" else _ESCAPES.get(escape[1], escape[1])
