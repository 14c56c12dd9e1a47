"""Builds the configurations and addresses of simulated members and proxies, with timeouts and sizes scaled down."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from tests.methods.simulation.trouble import ELECTION_MS, HEARTBEAT_MS, MAX_HOLD_MS, TICK_MS, Trouble
from znoded.config import Config, parse

SEGMENT_BYTES = 16_384
DRAIN_MS = 500
FIRST_SITE = 1
SUPER_DIGEST = "super:D/InIHSb7yEEbrWz8b9l71RjZJU="


def member_config(
    number: int, roles: Mapping[int, str], directory: Path, trouble: Trouble, backlog_bytes: int, reconfig: bool
) -> Config:
    """Return one member's configuration. `roles` maps all member numbers to roles; it is empty if standalone."""
    members = {
        str(each): {"peer": peer_address(each), "client": f"127.0.0.1:{3000 + each}", "role": role}
        for each, role in sorted(roles.items())
    }
    config = parse(
        {
            "member": number,
            "data_dir": str(directory / f"member-{number}"),
            "tick_ms": TICK_MS,
            "admin": {},
            "proxy": {} if members else {"listen": f"tcp:{2000 + number}"},
            "auth": {"super_digest": SUPER_DIGEST},
            "limits": {"connections_per_address": 0, "expiry_hold_ms": MAX_HOLD_MS},
            "tree": {"reconfig": reconfig, "sweep_interval_ms": 1000},
            "cluster": ({"members": members} if members else {})
            | {"heartbeat_ms": HEARTBEAT_MS, "election_ms": ELECTION_MS},
        }
    )
    # Smaller than anybody could want them.
    return replace(
        config,
        log=replace(config.log, segment_bytes=SEGMENT_BYTES, checkpoint_bytes=trouble.checkpoint_bytes),
        cluster=replace(config.cluster, log_tail_bytes=trouble.log_tail_bytes),
        proxy=replace(config.proxy, backlog_bytes=backlog_bytes),
    )


def proxy_config(number: int, upstreams: list[int], backlog_bytes: int, of_member: Config) -> Config:
    """The configuration of a proxy that others may follow. It inherits its timing, and keeps a member's history."""
    proxy = {"upstream": [f"127.0.0.1:{2000 + each}" for each in upstreams], "listen": f"tcp:{2000 + number}"}
    config = parse({"admin": {}, "limits": {"connections_per_address": 0}, "proxy": proxy})
    return replace(
        config,
        client=replace(config.client, drain_ms=DRAIN_MS),
        history=of_member.history,
        proxy=replace(config.proxy, backlog_bytes=backlog_bytes),
    )


async def open_no_port(*_arguments: object) -> None:
    """Stands in for `Listeners.open`: clients come by `Line`s."""


def peer_address(number: int, site: int = FIRST_SITE) -> str:
    """Where the member with this number listens. The `site` is the last part of its IP address."""
    return f"127.0.0.{site}:{2000 + number}"


def at_sites(config: Config, sites: Mapping[int, int]) -> Config:
    """The configuration with each member's peer address at its site."""
    listed = config.cluster.members.items()
    members = {number: replace(each, peer=peer_address(number, sites[number])) for number, each in listed}
    return replace(config, cluster=replace(config.cluster, members=members))


def number_at(address: str) -> int:
    """The member or proxy that proxies reach at this address."""
    return int(address.rpartition(":")[2]) - 2000


def server_line(number: int, role: str, site: int = FIRST_SITE) -> str:
    """What a reconfig names a joining member by; `role` is "voter" or "learner"."""
    word = "participant" if role == "voter" else "observer"
    return f"server.{number}={peer_address(number, site)}:{2000 + number}:{word};127.0.0.1:{3000 + number}"
