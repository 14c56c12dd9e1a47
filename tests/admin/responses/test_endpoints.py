"""The endpoints that the commands call, against the server's table of routes. mypy checks each side by itself."""

import importlib
import pkgutil
from typing import get_args, get_type_hints

import pytest

from znoded.admin import responses
from znoded.admin.listener.download import Download
from znoded.admin.listener.route import Reply
from znoded.admin.responses.endpoint import Endpoint
from znoded.admin.responses.znodes import StatFields
from znoded.daemon.admin_routes import CELLS_ROUTES, ROUTES
from znoded.jute.stat import Stat
from znoded.migrate.live.control import Control
from znoded.migrate.live.routes import Migration
from znoded.proxy.feed.wire import ProxyStatus
from znoded.status.rows import MemberRow, ProxyRow
from znoded.zab_raft.membership.changes import MemberStatus

MODULES = [
    importlib.import_module(f"znoded.admin.responses.{each.name}") for each in pkgutil.iter_modules(responses.__path__)
]
TYPES = {
    getattr(module, name): get_args(hint)[0] for module in MODULES for name, hint in get_type_hints(module).items()
}
HANDLERS = {(route.method, route.path): route.handler for route in (*ROUTES, *CELLS_ROUTES)}


@pytest.mark.parametrize("endpoint", TYPES, ids=lambda each: f"{each.method} {each.path}")
def test_an_endpoint_is_a_route_whose_handler_returns_its_type(endpoint):
    """A handler that encodes its response itself, to indent or to stream it, names the type in its body."""
    path = "/commands/*" if endpoint.path.startswith("/commands/") else endpoint.path
    handler = HANDLERS[endpoint.method, path]
    builder = getattr(Control, endpoint.name) if handler is Migration.step else handler
    assert get_type_hints(builder)["return"] in (TYPES[endpoint], Reply, Download)


def test_a_query_is_not_part_of_the_name():
    endpoint = Endpoint("GET", "/znode/history").with_query("path=/a/b")
    assert (endpoint.method, endpoint.path, endpoint.name) == ("GET", "/znode/history?path=/a/b", "history")


def test_a_row_that_is_made_of_a_record_has_the_fields_of_that_record():
    """These rows are cast from their records, so mypy does not compare the keys."""
    assert tuple(get_type_hints(StatFields)) == Stat._fields
    assert tuple(get_type_hints(ProxyRow)) == (*ProxyStatus._fields, "member")
    added_by_cluster_report = ["not_serving", "admin_url", "client_addresses", "secure_client_addresses"]
    assert list(get_type_hints(MemberRow)) == [*get_type_hints(MemberStatus), *added_by_cluster_report]
