"""Compares messages by their keys and the values that they name, and not by their wording."""

import re

from znoded.config import ConfigError, parse


def mentions(text, values):
    """Whether a text has these space-separated values, in this order and not as parts of longer words."""
    return bool(re.search(".*".join(rf"(?<!\w){re.escape(each)}(?!\w)" for each in values.split()), text, re.DOTALL))


def match(messages, expected):
    """Whether there is exactly one message for each "KEY" or "KEY: VALUE VALUE" of `expected`, a list or one text."""
    found = [str(each).partition(": ")[::2] for each in messages]
    wanted = [each.partition(": ")[::2] for each in listed(expected)]
    return sorted(key for key, _ in found) == sorted(key for key, _ in wanted) and all(
        any(key == name and mentions(text, values) for name, text in found) for key, values in wanted if values
    )


def listed(expected):
    return [expected] if isinstance(expected, str) else list(expected)


def problems_of(keys):
    """The problems of a configuration that is given as dotted keys."""
    try:
        parse({}, keys)
    except ConfigError as error:
        return error.problems
    return ()


def check_problems(rows):
    """Each row is dotted keys, and then all the problems that they have."""
    wrong = [(keys, found) for keys, *expected in rows if not match(found := problems_of(keys), expected)]
    assert not wrong, "\n".join(map(str, wrong))
