"""Mistyped commands."""

import pytest

from tests.cli.running import Znoded


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("staus", "status"),
        ("server", "serve"),
        ("start", "serve"),
        ("delete", "rm"),
        ("LS", "ls"),
        ("check", "check-config"),
        ("tenant ls", "list"),
        ("members ad", "add"),
        ("migrate cutoevr", "cutover"),
        ("alarms claer", "clear"),
    ],
)
def test_the_likeliest_command_comes_first(typed, meant):
    done = Znoded()(*typed.split())
    assert (done.status, done.err.count("Did you mean")) == (2, 1)
    assert f"No such command '{typed.split()[-1]}'. Did you mean '{meant}'" in done.err


def test_nothing_is_suggested_for_what_resembles_no_command():
    assert Znoded()("xyzzy").err.endswith("No such command 'xyzzy'.\n")


def test_another_usage_error_stays_as_it_is():
    assert "Missing argument 'PATH'" in Znoded()("stat").err
