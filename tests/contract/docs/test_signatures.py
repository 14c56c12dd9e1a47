"""Every signature in the Python reference is that of the code."""

import importlib
import inspect
import re

import pytest
from kazoo.client import KazooClient

from tests.support.server_process import ROOT

RECIPES, CLIENT = (ROOT / "docs/reference/python.md").read_text().split("## HTTP API client")
PARTS = [
    (RECIPES, ["recipes", "fencing"]),
    (CLIENT, ["client", "client.asyncio_io", "client.twisted_io"]),
    ((ROOT / "docs/reference/testing.md").read_text(), ["testing"]),
]
#: Callbacks of the application.
NOT_OURS = {"lead", "on_standing"}


def callables(modules):
    """Yield the name and the parameters of each public function, class and method."""
    for module in (importlib.import_module(f"znoded.{name}") for name in modules):
        for name in getattr(module, "__all__", None) or [module.__name__.split(".")[-1].replace("_io", "_client")]:
            if inspect.isfunction(owner := getattr(module, name)) or not issubclass(owner, BaseException):
                yield from signatures(name, owner)
    yield from signatures("KazooClient", KazooClient)


def signatures(name, owner):
    yield name, list(inspect.signature(owner).parameters.values())
    for method, function in inspect.getmembers(owner, inspect.isfunction):
        yield method, list(inspect.signature(function).parameters.values())[1:]


def matches(arguments, parameters):
    """Whether the text has the names, the order and the defaults of the parameters. A mention has no arguments."""
    if not arguments:
        return all(each.default is not each.empty or each.kind.name.startswith("VAR_") for each in parameters)
    is_partial = arguments.endswith(", ...")
    scope = {}
    exec(f"def shown({arguments.removesuffix(', ...')}): pass", scope)
    shown = [(each.name, each.kind, each.default) for each in inspect.signature(scope["shown"]).parameters.values()]
    actual = [(each.name, each.kind, each.default) for each in parameters]
    return shown == (actual[: len(shown)] if is_partial else actual)


@pytest.mark.parametrize(("text", "modules"), PARTS, ids=["recipes", "client", "testing"])
def test_each_signature_is_that_of_the_code(text, modules):
    prose, known = re.sub(r"^```.*?^```", "", text, flags=re.M | re.S), list(callables(modules))
    shown = re.findall(r"`(?:\w+\.)?(\w+)\(([^`]*)\)`", prose)
    assert len(shown) > 15
    assert not [
        f"{name}({arguments})"
        for name, arguments in shown
        if name not in NOT_OURS and not any(name == each and matches(arguments, found) for each, found in known)
    ]


@pytest.mark.parametrize(
    ("arguments", "is_right"),
    [
        ("key, *, limit=100", True),
        ("key, ...", True),
        ("path, *, limit=100", False),
        ("key, limit=100", False),
        ("key, *, limit=10", False),
        ("key", False),
        ("", False),
    ],
)
def test_a_wrong_name_kind_or_default_is_noticed(arguments, is_right):
    assert matches(arguments, inspect.signature(lambda key, *, limit=100: 0).parameters.values()) == is_right
