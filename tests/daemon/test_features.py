"""The one service: the order in which it starts, drains, stops and restarts features, and a proxy's lists of them."""

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.testing import MemoryReactorClock

from znoded.config import parse
from znoded.config.proxy_file import parse_proxy
from znoded.daemon import service as daemon
from znoded.daemon.cells import cells_features
from znoded.daemon.features import Feature
from znoded.daemon.proxy import proxy_features
from znoded.daemon.service import ServerService
from znoded.process.garbage_collection import GarbageCollection
from znoded.server.listeners import Listeners


@pytest.fixture(autouse=True)
def failures(monkeypatch):
    reasons = []
    monkeypatch.setattr(daemon, "exit_in_failure", lambda _reactor, reason: reasons.append(reason))
    monkeypatch.setattr(daemon, "limit_stop", lambda _reactor, _drain_s: lambda: None)
    for step in ("start", "freeze", "stop"):
        monkeypatch.setattr(GarbageCollection, step, lambda _garbage: None)
    return reasons


def started(config, assemble):
    reactor = MemoryReactorClock()
    service = ServerService("server", config, assemble, reactor)
    service.startService()
    reactor.run()
    return service, reactor


def recorded(steps, name, **own):
    record = {
        step: lambda step=step: steps.append(f"{step} {name}") for step in ("start", "stop", "drain", "disconnect")
    }
    return Feature(**record | own)


def test_features_start_in_order_and_are_drained_and_stopped_in_reverse():
    steps = []
    service, _ = started(parse({"client": {"drain_ms": 1000}}), lambda _: [recorded(steps, "a"), recorded(steps, "b")])
    assert service.stopService().called
    assert steps == ["start a", "start b", "drain b", "drain a", "stop b", "stop a"]


@pytest.mark.parametrize("may_wait", [True, False])
def test_a_stop_cancels_only_a_start_that_may_wait_for_another_process(may_wait, failures):
    steps, starting = [], Deferred()
    slow = recorded(steps, "a", start=lambda: starting, may_wait=lambda: may_wait)
    service, _ = started(parse({"client": {"drain_ms": 0}}), lambda _: [slow, recorded(steps, "b")])
    service.stopService()
    assert steps == (["stop b", "stop a"] if may_wait else [])
    if not may_wait:
        starting.callback(None)
        assert steps == ["start b", "stop b", "stop a"]
    assert not failures


def test_a_restart_replaces_all_features():
    steps, processes = [], []

    def assemble(process):
        processes.append(process)
        return [recorded(steps, len(processes))]

    started(parse({}), assemble)
    for process in processes * 2:
        process.restart("a test")
    assert steps[:4] == ["start 1", "stop 1", "disconnect 1", "start 2"]
    assert steps[-1] == "start 3"


@pytest.mark.parametrize(
    ("assemble", "proxy"),
    [
        (proxy_features, {"upstream": ["127.0.0.1:2888"]}),
        (
            cells_features,
            {"cells": {name: {"upstream": [f"127.0.0.1:288{name}"]} for name in "12"}, "default_cell": "2"},
        ),
    ],
)
def test_a_proxy_stops_while_it_waits_for_an_upstream(assemble, proxy, failures, monkeypatch):
    opened = []

    async def open_ports(*_arguments):
        opened.append(True)

    monkeypatch.setattr(Listeners, "open", open_ports)
    config = parse_proxy(
        {"proxy": proxy, "admin": {"listen": "tcp:8080"}, "api": {"listen": "tcp:8081"}}, {}, "a test"
    ).config
    service, reactor = started(config, assemble)
    assert (failures, opened, reactor.tcpServers[0][0]) == ([], [True], 8080)
    stopped = []
    service.stopService().addBoth(stopped.append)
    reactor.pump([0.1] * 30)
    assert (stopped, failures) == ([None], [])
