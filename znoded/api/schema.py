"""Validates requests against the served OpenAPI document, so that documentation and behaviour cannot drift apart.

Only the part of JSON Schema that the document uses is implemented; a test checks this. The document bounds every value.

The `jsonschema` library does not fit. It fills in no defaults, and does not name the wrong field of an invalid op. It
also blocks the reactor for over a millisecond on a transaction of three writes, which takes tens of microseconds here.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Callable, Mapping
from importlib.resources import files
from math import inf
from typing import Any

from znoded.api.errors import bad_request

Schema = Mapping[str, Any]

_PYTHON_TYPES = {"string": str, "integer": int, "boolean": bool, "array": list, "object": dict}
_BASE64 = re.compile("[A-Za-z0-9+/]*={0,2}")

#: Takes a value and its field path, and returns the value with defaults filled in.
_Checker = Callable[[Any, str], Any]
#: By the id of a schema: that schema, held so that its id is not reused, and its checker.
_checkers: dict[int, tuple[Schema, _Checker]] = {}

DOCUMENT_BYTES = files(__package__).joinpath("openapi.json").read_bytes()
DOCUMENT: Schema = json.loads(DOCUMENT_BYTES)

#: The operations that block for up to a timeout that the client chooses.
WAITS = ("lock_acquire", "election_campaign")
STREAMS = ("watch", "election_observe")
WRITES = frozenset(("txn", "delete", "lock_acquire", "election_campaign", "lock_release"))
#: The fields of a request that name a key.
PATH_FIELDS = ("key", "prefix", "lock", "election")


def resolved(schema: Schema) -> Schema:
    """Follow any `$ref` in `schema`, and return the schema that it refers to."""
    while "$ref" in schema:
        node: Any = DOCUMENT
        for part in schema["$ref"].removeprefix("#/").split("/"):
            node = node[part]
        schema = node
    return schema


def check(schema: Schema, value: Any, at: str) -> Any:
    """Validate `value` and return it with defaults filled in. Raises bad_request, naming the field path `at`."""
    if id(schema) not in _checkers:
        _checkers[id(schema)] = schema, _checker(schema)
    return _checkers[id(schema)][1](value, at)


def _checker(schema: Schema) -> _Checker:
    """Return the function that checks values against `schema`. It reads the schema once, not for each request."""
    schema = resolved(schema)
    if "oneOf" in schema:
        return _alternatives_checker(schema["oneOf"])
    kind: type[Any] = _PYTHON_TYPES[schema["type"]]
    choices, rest = schema.get("enum"), _CHECKERS_BY_TYPE.get(kind, _number_checker)(schema)

    def check_value(value: Any, at: str) -> Any:
        if type(value) is not kind:
            if kind is not int or not isinstance(value, float) or not value.is_integer():
                raise _invalid_value(at, value, f"of type {schema['type']}")
            value = int(value)  # to JSON Schema, 1.0 is an integer
        if choices is not None and value not in choices:
            raise _invalid_value(at, value, f"one of {', '.join(choices)}")
        return rest(value, at)

    return check_value


def _number_checker(schema: Schema) -> _Checker:
    minimum, maximum = schema.get("minimum", -inf), schema.get("maximum", inf)

    def check_number(value: int, at: str) -> int:
        if not minimum <= value <= maximum:
            raise _invalid_value(at, value, f"a number from {minimum} to {maximum}")
        return value

    return check_number


def _list_checker(schema: Schema) -> _Checker:
    check_item, lengths = _checker(schema["items"]), _lengths(schema, "Items")

    def check_list(value: list[Any], at: str) -> list[Any]:
        if len(value) not in lengths:
            raise _wrong_length(schema, len(value), "Items", at)
        return [check_item(item, f"{at}[{index}]") for index, item in enumerate(value)]

    return check_list


def _object_checker(schema: Schema) -> _Checker:
    properties, required = schema["properties"], schema["required"]
    checkers = {name: _checker(each) for name, each in properties.items()}
    defaults = {name: resolved(each)["default"] for name, each in properties.items() if "default" in resolved(each)}
    any_of = [alternative["required"][0] for alternative in schema.get("anyOf", ())]
    exclusive = schema["not"]["required"] if "not" in schema else ()

    def check_object(value: dict[str, Any], at: str) -> dict[str, Any]:
        for name in value:
            if name not in checkers:
                raise bad_request(f"unknown field {abbreviate(name)}; the fields are {', '.join(properties)}", at)
        for name in required:
            if name not in value:
                raise bad_request(f"the field {name} is missing", at)
        if any_of and value.keys().isdisjoint(any_of):
            raise bad_request(f"the field {' or '.join(any_of)} is missing", at)
        if exclusive and all(map(value.__contains__, exclusive)):
            raise bad_request(f"give either {' or '.join(exclusive)}, not both", at)
        checked, prefix = defaults.copy(), f"{at}." if at else ""
        for name, check_field in checkers.items():
            if name in value:
                checked[name] = check_field(value[name], prefix + name)
        return checked

    return check_object


def _alternatives_checker(alternatives: list[Schema]) -> _Checker:
    """Return the checker of a `oneOf`. Each alternative's first property is its tag: a one-value enum."""
    name = next(iter(alternatives[0]["properties"]))
    choices = {alternative["properties"][name]["enum"][0]: _checker(alternative) for alternative in alternatives}

    def check_alternative(value: Any, at: str) -> Any:
        chosen = value.get(name) if isinstance(value, dict) else None
        if not isinstance(chosen, str) or chosen not in choices:
            raise bad_request(f"it must be an object whose field {name} is one of {', '.join(choices)}", at)
        return choices[chosen](value, at)

    return check_alternative


def _text_checker(schema: Schema) -> _Checker:
    lengths, matches = _lengths(schema, "Length"), _matcher(schema) if "pattern" in schema else None

    def check_text(value: str, at: str) -> str:
        if len(value) not in lengths:
            raise _wrong_length(schema, len(value), "Length", at)
        if matches and not matches(value):
            raise _invalid_value(at, value, _expected_text(schema, value))
        try:
            if not value.isascii():
                value.encode()
        except UnicodeEncodeError:
            raise _invalid_value(at, ascii(value), "a string without lone surrogates") from None
        return value

    return check_text


_CHECKERS_BY_TYPE: Mapping[type, Callable[[Schema], _Checker]] = {
    dict: _object_checker,
    list: _list_checker,
    str: _text_checker,
}


def _matcher(schema: Schema) -> Callable[[str], object]:
    """Return the function that tells whether a string matches the schema's pattern.

    Base64 is checked separately: its pattern repeats a group, and `re` allocates memory for each repetition.
    """
    if "contentEncoding" in schema:
        return lambda value: not len(value) % 4 and _BASE64.fullmatch(value)
    # In JSON Schema, $ matches only at the very end. In Python it also matches before a final line feed.
    return re.compile(re.sub(r"\$$", r"\\Z", schema["pattern"])).search


def _expected_text(schema: Schema, value: str) -> str:
    if "contentEncoding" in schema:
        return 'base64; send plain text as "text" instead of "value"'
    if not schema["pattern"].startswith("^/"):
        return f"a string that matches {schema['pattern']}"
    if not value.startswith("/"):
        return "a path that begins with a slash"
    if "//" in value:
        return "a path without an empty name (two slashes in a row)"
    return f"a path without a trailing slash; use {abbreviate(value[:-1])}"


def _lengths(schema: Schema, what: str) -> range:
    return range(schema.get("min" + what, 0), schema.get("max" + what, sys.maxsize - 1) + 1)


def _wrong_length(schema: Schema, length: int, what: str, at: str) -> Exception:
    minimum, maximum = schema.get("min" + what, 0), schema.get("max" + what, length)
    return bad_request(f"its length is {length}, and must be from {minimum} to {maximum}", at)


def _invalid_value(at: str, value: object, expected: str) -> Exception:
    return bad_request(f"{abbreviate(value)} is invalid: it must be {expected}", at)


def abbreviate(value: object) -> str:
    """Format a value for an error message, in at most 80 characters."""
    if isinstance(value, str):
        value = value[:80]
    elif isinstance(value, list | dict):
        return "a list" if isinstance(value, list) else "an object"
    return json.dumps(value)[:80]
