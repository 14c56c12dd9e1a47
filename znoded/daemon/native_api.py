"""Assembles the native API of a front end."""

from __future__ import annotations

from typing import Any

from znoded.api.backend import Backend
from znoded.api.waiting import PATIENCE_S, Waiting
from znoded.daemon.front_end import FrontEnd
from znoded.http.reads import Reads
from znoded.server.sessions.local_session import LocalSession
from znoded.tenants.api_rules import ApiRules


def reads_of(front_end: FrontEnd[Any]) -> Reads:
    """Linearizable reads over HTTP."""
    return Reads(front_end.tree, front_end.availability, front_end.gate, front_end.reactor)


def api_backend(front_end: FrontEnd[Any]) -> Backend:
    """It reads at once, and writes after its `start`."""
    state, availability, reactor = front_end.state, front_end.availability, front_end.reactor
    return Backend(
        state,
        availability,
        front_end.limiter,
        front_end.backend,
        reactor,
        reads_of(front_end),
        LocalSession(state, availability, front_end.connections, reactor, int(PATIENCE_S * 1000)),
        front_end.unconnected,
        Waiting(state.tree, front_end.applied, reactor),
        ApiRules(state.tree, front_end.tenancy),
    )
