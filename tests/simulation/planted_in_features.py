"""The bugs that `planted` plants in leases, settings, tenants and moves, with the seeds that can find each."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from tests.simulation.blocked_streams import last_obstacle
from tests.simulation.moves import has_moves
from tests.simulation.planted_in_proxies import Plant
from tests.simulation.settings import has_own_settings
from tests.simulation.tenants import has_rates, has_tenant
from znoded.server.sessions.leases import Leases, SilenceTimer
from znoded.tenants.mover import Mover
from znoded.tenants.throttle import GRANTED_ONCE, Throttle
from znoded.tree import keyspace, quota, tree
from znoded.tree.moves import commands
from znoded.tree.options import TreeOptions
from znoded.tree.tenants.state import Tenant, Tenants


def _returns(value: object) -> Callable[[Any], Any]:
    return lambda _original: lambda *_arguments: value


def _clients_stay_without_a_lease() -> list[Plant]:
    return [(Leases, "enforce", _returns(None))]


def _silent_clients_stay_connected() -> list[Plant]:
    return [(SilenceTimer, "watch", _returns(None))]


def _each_member_applies_its_own_settings() -> list[Plant]:
    return [(TreeOptions, "with_encoded", lambda _: lambda options, *_encoded: options)]


def _the_keyspace_has_no_limit() -> list[Plant]:
    return [(keyspace, "check", _returns(None))]


def _quotas_refuse_nothing() -> list[Plant]:
    return [(quota, "check", _returns(None))]


def _a_tenant_always_has_room() -> list[Plant]:
    return [(Tenant, "exceeded", _returns(None))]


def _everybody_has_every_role() -> list[Plant]:
    return [(Tenants, "grants", _returns(True))]


def _rates_delay_nothing() -> list[Plant]:
    return [(Throttle, "admit", _returns(GRANTED_ONCE))]


def _a_frozen_tenant_is_writable() -> list[Plant]:
    return [(tree, "check_frozen", _returns(None))]


def _a_move_does_not_wait_for_locks() -> list[Plant]:
    return [(Mover, "_drain", _returns(None))]


def _a_move_does_not_raise_the_zxid() -> list[Plant]:
    """Nor does the target look at the zxids of what it loads."""
    return [(commands, "_raise_zxid", _returns(None)), (commands, "last_zxid_of", _returns(0))]


IN_FEATURES: dict[Callable[[], list[Plant]], Callable[[int], bool]] = {
    _clients_stay_without_a_lease: lambda seed: last_obstacle(seed) == "its server's uplink",
    _silent_clients_stay_connected: lambda seed: last_obstacle(seed) == "its own uplink",
    _each_member_applies_its_own_settings: has_own_settings,
    _the_keyspace_has_no_limit: has_own_settings,
    _quotas_refuse_nothing: has_tenant,
    _a_tenant_always_has_room: has_tenant,
    _everybody_has_every_role: has_tenant,
    _rates_delay_nothing: has_rates,
    _a_frozen_tenant_is_writable: has_moves,
    _a_move_does_not_wait_for_locks: has_moves,
    _a_move_does_not_raise_the_zxid: has_moves,
}
