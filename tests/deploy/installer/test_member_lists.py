"""A bundle changes the members only if it follows from what is installed or running. Lists are compared whole."""

import pytest

from znoded.deploy.installer.changes import Options, plan_changes
from znoded.deploy.installer.facts import (
    Configuration,
    Data,
    Files,
    InstallError,
    Machine,
    Member,
    Record,
    members_text,
)


def members(numbers):
    return tuple(Member(int(each), "host:2888") for each in numbers.split())


def is_accepted(old, new, generated=(), recorded=(), live="", last=()):
    """`generated` are the lists in the bundle's history, and `last` is the installed history."""
    history = tuple(f"{n} checksum {members_text(members(each))}" for n, each in enumerate(generated))
    machine = Machine(
        "member-1",
        Files(Configuration(members=members(new)), history),
        Files(Configuration(members=members(old)), last),
        record=Record(member_lists=tuple(members_text(members(each)) for each in recorded)),
        data=Data(exists=True),
        installed_data=Data(exists=True, cluster_id="id"),
        live_members=members_text(members(live)),
        is_running=True,
    )
    try:
        plan_changes(machine, Options(join=True))
    except InstallError as error:
        if "would change the members" not in str(error):
            raise
        return False
    return True


@pytest.mark.parametrize(
    ("old", "new", "facts", "expected"),
    [
        ("1", "1 2", {}, True),
        ("1", "1 2", {"recorded": ["11 2"]}, True),
        ("1", "1 2", {"recorded": ["1 2 3"]}, False),
        ("1", "1 2", {"generated": ["1 2 3"]}, False),
        ("1 2", "1", {}, False),
        ("1 2", "1", {"live": "1"}, True),
        ("1 2", "1", {"generated": ["1 2"]}, True),
        ("1 2", "1", {"generated": ["1 2"], "recorded": ["1 2"]}, True),
        ("1 2", "1", {"generated": ["1 2"], "recorded": ["1"]}, False),
        ("1 2", "1", {"generated": ["1 2", "1"], "recorded": ["1"]}, True),
        ("1 2", "1", {"generated": ["1 2", "1"], "last": ("of another directory",)}, False),
        ("1 2", "1", {"generated": ["1"]}, False),
        ("1 2", "1", {"generated": ["1 3"], "live": "1 3"}, True),
    ],
)
def test_a_changed_list_needs_a_known_origin(old, new, facts, expected):
    assert is_accepted(old, new, **facts) == expected
