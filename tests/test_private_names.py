"""The private names of Twisted, pyOpenSSL and Kazoo that znoded uses. A new release may drop them without notice."""

import ast
import importlib
import inspect
import re
from functools import cache
from pathlib import Path

import pytest
from OpenSSL import SSL, _util
from zope.interface.interface import InterfaceClass

PACKAGE = Path(__file__).parent.parent / "znoded"
#: The module that defines them -> the names.
PRIVATE_NAMES = {
    "kazoo.client": {
        "_call",
        "_child_watchers",
        "_connection",
        "_data_watchers",
        "_live",
        "_pending",
        "_queue",
        "_reset_session",
        "_session_timeout",
        "_state",
        "_stopped",
    },
    "kazoo.protocol.connection": {
        "_CONNECTION_DROP",
        "_SESSION_EXPIRED",
        "_connect",
        "_connect_attempt",
        "_connection_routine",
        "_expand_client_hosts",
        "_read_response",
        "_read_sock",
        "_socket",
        "_write_sock",
    },
    "kazoo.protocol.paths": {"_prefix_root"},
    "OpenSSL": {"_util"},
    "OpenSSL.SSL": {"_from_ssl", "_into_ssl", "_raise_ssl_error"},  # and `_ssl`: see the last test
    "twisted.internet": {"_resolver"},
    "twisted.internet.abstract": {"_tempDataBuffer"},
    "twisted.internet.base": {
        "_exitSignal",
        "_insertNewDelayedCalls",
        "_justStopped",
        "_newTimedCalls",
        "_pendingTimedCalls",
        "_started",
    },
    "twisted.internet.epollreactor": {"_poller", "_selectables"},
    "twisted.internet.posixbase": {"_disconnectSelectable", "_doReadOrWrite"},
    "twisted.internet.tcp": {"_addressType"},
    "twisted.web.http": {
        "_dataBuffer",
        "_handlingRequest",
        "_log",
        "_path",
        "_respondToBadRequestAndDisconnect",
        "_waitingForTransport",
    },
}
#: Those that Kazoo's own test harness uses, and so the stand-in for it.
HARNESS_NAMES = {"_call", "_CONNECTION_DROP", "_SESSION_EXPIRED"}
#: Those of Kazoo that the commands' bursts use. In `recipes`, they would add its imports to the start of every command.
BURSTS = PACKAGE / "cli" / "connection" / "bursts.py"
BURST_NAMES = {
    "_call",
    "_connection",
    "_pending",
    "_read",
    "_read_header",
    "_read_socket",
    "_socket",
    "_submit",
    "_write",
    "_xid",
}
#: Public in spite of the underscore, in the standard library.
STANDARD = {"_asdict", "_exit", "_fields", "_make", "_replace", "_value2member_map_"}


def private(names):
    """`_value_` is a documented name of `enum`."""
    return {name for name in names if name.startswith("_") and not name.startswith("__")} - {"_value_"}


@cache
def names_defined_in(module):
    imported = importlib.import_module(module)
    pattern = r"(?:def |class |self\.|^ *)(_\w+)(?:\(|: .*| =)"
    submodules = {name for name, value in vars(imported).items() if inspect.ismodule(value)}
    return set(re.findall(pattern, inspect.getsource(imported), re.MULTILINE)) | private(submodules)


def class_of(path, name):
    return getattr(importlib.import_module(".".join(path.relative_to(PACKAGE.parent).with_suffix("").parts)), name)


def inherited_names(path, name):
    """The private names that a class of ours has from the libraries' classes."""
    own = class_of(path, name)
    if isinstance(own, InterfaceClass):
        return set()  # it inherits declarations and no code
    bases = [base for base in own.__mro__ if base.__module__.startswith(("twisted.", "kazoo."))]
    return {each for base in bases for each in re.findall(r"(?:def |self\.)(_\w+)", inspect.getsource(base))}


def uses(package):
    """The private names that a package imports, inherits, or uses without defining them."""
    paths = set(package.rglob("*.py")) - {BURSTS} if package.is_dir() else [package]
    trees = {path: ast.parse(path.read_text()) for path in paths}
    ours = set(STANDARD)
    for node in (node for tree in trees.values() for node in ast.walk(tree)):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            ours.add(node.name)
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            ours.add(node.id)
        elif isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
            ours |= {node.attr} if ast.unparse(node.value) in ("self", "cls") else set()
    if not package.is_dir():  # the plugins' services have their base class in `daemon`
        for node in trees[package].body:
            if isinstance(node, ast.ClassDef):
                bases = [base for base in class_of(package, node.name).__mro__ if ".daemon." in base.__module__]
                ours |= {name for base in bases for name in names_defined_in(base.__module__)}
    found = set()
    for path, tree in trees.items():
        names = {node.attr for node in ast.walk(tree) if isinstance(node, ast.Attribute)} - ours
        for node in ast.walk(tree):
            if isinstance(node, ast.ImportFrom) and node.module.startswith(("twisted", "kazoo", "OpenSSL")):
                names |= {*node.module.split("."), *(alias.name for alias in node.names)}
        for node in tree.body:
            if isinstance(node, ast.ClassDef) and node.bases:
                names |= set(re.findall(r"\w+", ast.unparse(node))) & inherited_names(path, node.name)
        found |= private(names)
    return found


@pytest.mark.tier("ci")
def test_the_list_is_complete_and_each_library_is_known_to_one_package():
    listed = {
        (
            name,
            "net" if not module.startswith("kazoo") else "testing" if name in HARNESS_NAMES else "recipes",
        )
        for module, names in PRIVATE_NAMES.items()
        for name in names
    } | {("_CONNECTION_DROP", "recipes"), ("_call", "recipes")}
    packages = [path for path in PACKAGE.iterdir() if path.is_dir() or path.suffix == ".py"]
    assert {(name, package.name) for package in packages for name in uses(package)} == listed


def test_the_bursts_use_only_their_listed_names_and_kazoo_has_them():
    used = private(re.findall(r"(?:client|connection)\.(\w+)", BURSTS.read_text()))
    assert used == BURST_NAMES
    assert used <= names_defined_in("kazoo.client") | names_defined_in("kazoo.protocol.connection")


@pytest.mark.parametrize("module", PRIVATE_NAMES)
def test_the_installed_release_has_them(module):
    assert PRIVATE_NAMES[module] <= names_defined_in(module)


def test_pyopenssl_has_the_handles_and_the_functions_of_openssl_that_are_called():
    """Most of the functions are looked up only when a connection fails or closes."""
    source = "".join(path.read_text() for path in (PACKAGE / "net").rglob("*.py"))
    called = set(re.findall(r"\blib\.(\w+)", source))
    assert {"SSL_read", "SSL_shutdown"} <= called <= set(dir(_util.lib))
    connection = SSL.Connection(SSL.Context(SSL.TLS_METHOD), None)
    handles = [connection._ssl, connection._into_ssl, connection._from_ssl]
    assert [_util.ffi.typeof(each).cname for each in handles] == ["SSL *", "BIO *", "BIO *"]
    assert list(inspect.signature(connection._raise_ssl_error).parameters) == ["ssl", "result"]
