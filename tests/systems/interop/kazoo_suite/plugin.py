"""A pytest plugin for running Kazoo's own tests: it puts our cluster where Kazoo's harness looks, and takes out by name
what a cell of this size cannot be asked. The environment variable `SIZE_VARIABLE`, which is the harness's, is the size.
With `cluster.TLS_VARIABLE` set, every client speaks TLS; with `cluster.PROXIES_VARIABLE`, it uses proxies.
"""

from __future__ import annotations

import os
import socket
import sys
import threading
from functools import partialmethod
from pathlib import Path
from typing import Any

import pytest

from tests.support.server_process import free_port
from tests.systems.interop.kazoo_suite import cluster
from tests.systems.interop.kazoo_suite.fair_condition import FairCondition

SIZE_VARIABLE = "ZOOKEEPER_CLUSTER_SIZE"

# Tests that are left out, each with its reason. What is not named here has to pass.
STOPS_ONE_OF_THREE = "stops one server of three and goes on with the two others"
RECONFIG_ALONE = "reconfig of a server alone is refused as unimplemented; one ZooKeeper 3.9.5 alone fails this test too"
NO_KERBEROS = "needs Kazoo's own Kerberos realm; test_kerberos.py covers GSSAPI"
NOT_FOR_ANY_SIZE = {
    "test_sasl.py::TestSASLGSSAPIAuthentication::test_connect_gssapi_auth": NO_KERBEROS,
    "test_sasl.py::TestSASLGSSAPIAuthentication::test_invalid_gssapi_auth": NO_KERBEROS,
}
NOT_FOR_ONE_MEMBER = {
    "test_client.py::TestClient::test_update_host_list": STOPS_ONE_OF_THREE,
    "test_gevent_handler.py::TestGeventClient::test_update_host_list": STOPS_ONE_OF_THREE,
    "test_eventlet_handler.py::TestEventletClient::test_update_host_list": STOPS_ONE_OF_THREE,
    "test_connection.py::TestReadOnlyMode::test_read_only": "stops two servers of three to make the third read-only",
    "test_client.py::TestReconfig::test_add_remove_observer": RECONFIG_ALONE,
    "test_client.py::TestReconfig::test_bad_input": RECONFIG_ALONE,
    "test_client.py::TestReconfig::test_no_super_auth": RECONFIG_ALONE,
}
NOT_OVER_TLS = {
    "test_build.py::TestBuildEnvironment::test_zookeeper_version": "Kazoo's command() takes the port for the host name",
    "test_client.py::TestClient::test_create_makepath_incompatible_acls": "its two clients would be one x509 identity",
}
# These files repeat the client's tests on other event loops; over TLS they are skipped to save time.
FILES_NOT_OVER_TLS = ("test_gevent_handler.py", "test_eventlet_handler.py")

# Tests that race, each with the reason why a failure of it is tried again. Kazoo's start() takes the client
# for connected before SASL is through, and does not raise AuthFailedError when the refusal overtakes its next step. A
# ZooKeeper 3.9.5 on a busy machine shows it too, a quicker server more often.
CONNECTED_BEFORE_SASL = "start() does not wait for SASL and is overtaken by its refusal"
TRIED_AGAIN = {
    "test_sasl.py::TestSASLDigestAuthentication::test_invalid_sasl_auth": CONNECTED_BEFORE_SASL,
    "test_sasl.py::TestLegacySASLDigestAuthentication::test_invalid_sasl_auth": CONNECTED_BEFORE_SASL,
}
TRIES = 5

sys.modules["kazoo.testing.common"] = cluster

# What the harness wants to know of its Java servers; under CI the tests expect this version of the server.
os.environ.update(CI="true", ZOOKEEPER_VERSION="3.9.5")


def pytest_configure(config: pytest.Config) -> None:
    if not os.environ.get(cluster.TLS_VARIABLE):
        return
    from kazoo.client import KazooClient

    plain = KazooClient.__init__

    def over_tls(client: KazooClient, *arguments: Any, **options: Any) -> None:
        plain(client, *arguments, **{**cluster.tls_options, **options})

    KazooClient.__init__ = over_tls


class LongerEvent(threading.Event):
    def wait(self, timeout=None):
        return super().wait(timeout and 50 * timeout)


@pytest.fixture(autouse=True)
def _time_for_the_queue(request, monkeypatch):
    """This test gives three threads 0.1 s for several writes, and counts their results whether they ended or not."""
    if listed_name(request.node) == "test_queue.py::KazooLockingQueueTests::test_concurrent_execution":
        monkeypatch.setattr("kazoo.handlers.threading.SequentialThreadingHandler.event_object", lambda _: LongerEvent())


@pytest.fixture(autouse=True)
def _time_for_a_restart(request, monkeypatch):
    """These tests restart a server within a session of 10 s, which is too short on a busy machine."""
    if request.node.name.startswith("test_request_queuing_session_"):
        from kazoo.client import KazooClient

        monkeypatch.setattr(KazooClient, "__init__", partialmethod(KazooClient.__init__, timeout=40))


@pytest.fixture(autouse=True)
def _closed_port(request, monkeypatch):
    """Give this test a closed port. It takes 2181 for one, where `make run` may listen."""
    if listed_name(request.node) == "test_utils.py::TestCreateTCPConnection::test_slow_connect":
        connect, port = socket.create_connection, free_port()
        monkeypatch.setattr(socket, "create_connection", lambda address, timeout: connect((address[0], port), timeout))


def pytest_unconfigure() -> None:
    for each in cluster.clusters:
        each.stop()


def pytest_ignore_collect(collection_path: Path) -> bool | None:
    return True if os.environ.get(cluster.TLS_VARIABLE) and collection_path.name in FILES_NOT_OVER_TLS else None


def left_out(size: int) -> dict[str, str]:
    """The tests that a cell of `size` cannot be asked, with reasons."""
    return NOT_FOR_ANY_SIZE | NOT_FOR_ONE_MEMBER if size == 1 else NOT_FOR_ANY_SIZE


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    names = left_out(int(os.environ[SIZE_VARIABLE]))
    if os.environ.get(cluster.TLS_VARIABLE):
        names = names | NOT_OVER_TLS
    config.hook.pytest_deselected(items=[item for item in items if listed_name(item) in names])
    items[:] = [item for item in items if listed_name(item) not in names]
    for item in items:
        if listed_name(item).startswith("test_lock.py::KazooLockTests::"):
            item.cls.make_condition = staticmethod(FairCondition)
        if listed_name(item) in TRIED_AGAIN:
            item.add_marker(pytest.mark.flaky(reruns=TRIES - 1))


def listed_name(item: pytest.Item) -> str:
    """`test_file.py::Class::test`, without the folder that Kazoo is installed in."""
    return item.nodeid.rpartition("/")[2]
