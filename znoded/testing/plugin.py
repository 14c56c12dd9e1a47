"""The pytest plugin. It imports the rest of `znoded.testing` only when a test asks for a fixture."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from znoded.testing import Cluster, Server
    from znoded.testing.process import Process


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "znoded(config='', members=3): options for znoded_server and znoded_cluster")


@pytest.fixture
def znoded_server(request: pytest.FixtureRequest) -> Iterator[Server]:
    """A new standalone znoded server, ready for ZooKeeper clients at `.hosts` and for HTTP ones at `.api_hosts`."""
    from znoded.testing import Server

    _check_server_can_run(request)
    options = _options(request)
    options.pop("members", None)
    with Server(**options) as server:
        yield server
        _report_logs(request, [server])


@pytest.fixture
def znoded_cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A new znoded cluster of three, ready for ZooKeeper clients at `.hosts` and for HTTP ones at `.api_hosts`."""
    from znoded.testing import Cluster

    _check_server_can_run(request)
    with Cluster(**_options(request)) as cluster:
        yield cluster
        _report_logs(request, cluster.members)


def _check_server_can_run(request: pytest.FixtureRequest) -> None:
    from znoded.common.platforms import UnsupportedPlatform, require_posix
    from znoded.testing.program import NoServerProgram, server_command

    try:
        require_posix(f"the fixture {request.fixturename}")
        server_command()
    except (UnsupportedPlatform, NoServerProgram) as error:
        raise pytest.fail.Exception(str(error), pytrace=False) from None


def _options(request: pytest.FixtureRequest) -> dict[str, Any]:
    """Merge the keyword arguments of a test's `znoded` markers. The test's own override its class's and module's."""
    options: dict[str, Any] = {}
    for marker in request.node.iter_markers("znoded"):
        if marker.args:
            raise TypeError("the znoded marker takes keywords only, as in pytest.mark.znoded(members=5)")
        options = {**marker.kwargs, **options}
    return options


def _report_logs(request: pytest.FixtureRequest, servers: Iterable[Process]) -> None:
    """Attach the servers' logs to the test report. pytest shows them if the test fails."""
    for server in servers:
        request.node.add_report_section("teardown", f"log of znoded {server.address}", server.log())
