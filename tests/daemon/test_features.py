"""The one service: the order in which it starts, drains, stops and restarts features, and a proxy's lists of them."""

import weakref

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
from znoded.process.garbage_collection import FULL, GENERATION_INTERVALS_S, GarbageCollection
from znoded.server.listeners import Listeners

REAL_STEPS = {step: getattr(GarbageCollection, step) for step in ("start", "freeze", "stop")}


@pytest.fixture(autouse=True)
def failures(monkeypatch):
    reasons = []
    monkeypatch.setattr(daemon, "exit_in_failure", lambda _reactor, reason: reasons.append(reason))
    monkeypatch.setattr(daemon, "limit_stop", lambda _reactor, _drain_s: lambda: None)
    for step in REAL_STEPS:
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


@pytest.mark.tier("ci")
@pytest.mark.parametrize("is_held_longer", [False, True])
def test_a_restart_lets_go_of_the_former_run(monkeypatch, is_held_longer):
    class Tree:
        def __init__(self):
            self.itself = self

    def assemble(process):
        processes.append(process)
        trees.append(weakref.ref(tree := Tree()))
        holders.extend([tree] * is_held_longer)
        return [Feature(process.garbage.start, process.garbage.stop, routes=[tree])]

    for step, real in REAL_STEPS.items():
        monkeypatch.setattr(GarbageCollection, step, real)
    processes, trees, holders = [], [], []
    service, reactor = started(parse({"client": {"drain_ms": 0}}), assemble)
    try:
        processes[0].restart("a test")
        reactor.advance(daemon.RESTART_PAUSE_S)
        holders.clear()
        assert (trees[0]() is not None) == is_held_longer
        reactor.advance(GENERATION_INTERVALS_S[FULL])
        assert [each() is None for each in trees] == [True, False]
    finally:
        service.stopService()


@pytest.mark.tier("ci")
def test_a_restart_replaces_all_features():
    steps, processes = [], []

    def assemble(process):
        processes.append(process)
        return [recorded(steps, len(processes))]

    _, reactor = started(parse({}), assemble)
    for process in processes * 2:
        process.restart("a test")
        reactor.advance(daemon.RESTART_PAUSE_S)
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
