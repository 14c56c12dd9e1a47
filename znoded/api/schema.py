"""Validates requests against the served OpenAPI document, so that documentation and behaviour cannot drift apart.

Only the part of JSON Schema that the document uses is implemented; a test checks this. The document bounds every value.

The `jsonschema` library does not fit. It fills in no defaults, and does not name the wrong field of an invalid op. It
also blocks the reactor for over a millisecond on a transaction of three writes, which takes tens of microseconds here.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from functools import lru_cache
from importlib.resources import files
from typing import Any

from znoded.api.errors import bad_request

Schema = Mapping[str, Any]

_PYTHON_TYPES = {"string": str, "integer": int, "boolean": bool, "array": list, "object": dict}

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
    schema = resolved(schema)
    if "oneOf" in schema:
        return check(_choose_alternative(schema["oneOf"], value, at), value, at)
    kind: type[Any] = _PYTHON_TYPES[schema["type"]]
    if kind is int and isinstance(value, float) and value.is_integer():
        value = int(value)  # to JSON Schema, 1.0 is an integer
    if not isinstance(value, kind) or (kind is int and isinstance(value, bool)):
        raise _invalid_value(at, value, f"of type {schema['type']}")
    if "enum" in schema and value not in schema["enum"]:
        raise _invalid_value(at, value, f"one of {', '.join(schema['enum'])}")
    if kind is dict:
        return _checked_object(schema, value, at)
    if kind is list:
        _check_length(schema, len(value), "Items", at)
        return [check(schema["items"], item, f"{at}[{index}]") for index, item in enumerate(value)]
    if kind is str:
        _check_text(schema, value, at)
    elif not schema.get("minimum", value) <= value <= schema.get("maximum", value):
        raise _invalid_value(at, value, f"a number from {schema['minimum']} to {schema['maximum']}")
    return value


def _checked_object(schema: Schema, value: dict[str, Any], at: str) -> dict[str, Any]:
    properties = schema["properties"]
    for name in value:
        if name not in properties:
            raise bad_request(f"unknown field {abbreviate(name)}; the fields are {', '.join(properties)}", at)
    for name in schema["required"]:
        if name not in value:
            raise bad_request(f"the field {name} is missing", at)
    _check_alternatives(schema, value, at)
    prefix = f"{at}." if at else ""
    checked = {}
    for name, property_schema in properties.items():
        if name in value:
            checked[name] = check(property_schema, value[name], prefix + name)
        elif "default" in (full := resolved(property_schema)):
            checked[name] = full["default"]
    return checked


def _check_alternatives(schema: Schema, value: dict[str, Any], at: str) -> None:
    """Raise bad_request if an object has none of its `anyOf` fields, or all of its mutually exclusive `not` fields."""
    names = [alternative["required"][0] for alternative in schema.get("anyOf", ())]
    if names and not any(name in value for name in names):
        raise bad_request(f"the field {' or '.join(names)} is missing", at)
    if "not" in schema and all(name in value for name in schema["not"]["required"]):
        raise bad_request(f"give either {' or '.join(schema['not']['required'])}, not both", at)


def _choose_alternative(alternatives: list[Schema], value: Any, at: str) -> Schema:
    """Return the `oneOf` alternative for `value`. Each alternative's first property is its tag: a one-value enum."""
    name = next(iter(alternatives[0]["properties"]))
    choices = {alternative["properties"][name]["enum"][0]: alternative for alternative in alternatives}
    chosen = value.get(name) if isinstance(value, dict) else None
    if not isinstance(chosen, str) or chosen not in choices:
        raise bad_request(f"it must be an object whose field {name} is one of {', '.join(choices)}", at)
    return choices[chosen]


def _check_text(schema: Schema, value: str, at: str) -> None:
    _check_length(schema, len(value), "Length", at)
    if "pattern" in schema and not _matches(schema, value):
        raise _invalid_value(at, value, _expected_text(schema, value))
    try:
        value.encode()
    except UnicodeEncodeError:
        raise _invalid_value(at, ascii(value), "a string without lone surrogates") from None


def _matches(schema: Schema, value: str) -> bool:
    """Return whether a string matches the schema's pattern.

    Base64 is checked separately: its pattern repeats a group, and `re` allocates memory for each repetition.
    """
    if "contentEncoding" in schema:
        return not len(value) % 4 and bool(_pattern("[A-Za-z0-9+/]*={0,2}").fullmatch(value))
    return bool(_pattern(schema["pattern"]).search(value))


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


def _check_length(schema: Schema, length: int, what: str, at: str) -> None:
    minimum, maximum = schema.get("min" + what, 0), schema.get("max" + what, length)
    if not minimum <= length <= maximum:
        raise bad_request(f"its length is {length}, and must be from {minimum} to {maximum}", at)


@lru_cache
def _pattern(pattern: str) -> re.Pattern[str]:
    # In JSON Schema, $ matches only at the very end. In Python it also matches before a final line feed.
    return re.compile(re.sub(r"\$$", r"\\Z", pattern))


def _invalid_value(at: str, value: object, expected: str) -> Exception:
    return bad_request(f"{abbreviate(value)} is invalid: it must be {expected}", at)


def abbreviate(value: object) -> str:
    """Format a value for an error message, in at most 80 characters."""
    if isinstance(value, str):
        value = value[:80]
    elif isinstance(value, list | dict):
        return "a list" if isinstance(value, list) else "an object"
    return json.dumps(value)[:80]
