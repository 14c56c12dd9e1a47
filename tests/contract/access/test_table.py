"""Every entry point of the product is in the table of calls, or has a reason not to be."""

import inspect
from importlib import import_module

import click

import znoded.client
import znoded.recipes
from tests.contract.access.table import CALLS, NOT_CALLED
from znoded.api.schema import DOCUMENT
from znoded.command_table import SUBCOMMANDS
from znoded.daemon.admin_routes import ROUTES


def commands():
    for name, target in SUBCOMMANDS.items():
        module, _, attribute = target.partition(":")
        command = getattr(import_module(module), attribute)
        parts = command.commands if isinstance(command, click.Group) else [""]
        yield from (f"znoded {name} {part}".rstrip() for part in parts)


def public_names(library):
    """Yield each public method that a name does not inherit from another public name, or else the name itself."""
    public = {name: getattr(library, name) for name in library.__all__}
    for name, value in public.items():
        inherited = {
            each for base in getattr(value, "__mro__", ())[1:] if base in public.values() for each in dir(base)
        }
        methods = [
            f"{name}.{each}"
            for each, method in inspect.getmembers(value, inspect.isroutine)
            if each[0] != "_"
            and each not in inherited
            and (getattr(method, "__module__", "") or "").startswith("znoded")
        ]
        yield from (f"{library.__name__}.{each}" for each in methods or [name])


def test_each_entry_point_is_called_or_has_a_reason():
    entry_points = {
        *commands(),
        *(f"api {each['operationId']}" for methods in DOCUMENT["paths"].values() for each in methods.values()),
        *(f"{route.method} {route.path}" for route in ROUTES if route.method != "GET"),
        *public_names(znoded.client),
        *public_names(znoded.recipes),
    }
    called = {name for call in CALLS.values() for name in call.covers}
    excused = [name for names in NOT_CALLED.values() for name in names]
    assert entry_points - {*called, *excused} == set(), "add a call for each, or a reason to NOT_CALLED"
    assert sorted([*called, *excused]) == sorted(entry_points), "a name is listed twice, or no longer exists"
