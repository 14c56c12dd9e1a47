"""Describes the sessions that block a cutover, so that the operator can find their clients. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from heapq import nsmallest

from znoded.access.viewer import Viewer
from znoded.config.old_ensemble import OldServer
from znoded.migrate.checks.whereabouts import Strays
from znoded.tree.sessions import split_id
from znoded.tree.tree import Tree

STRAGGLERS_SHOWN, EPHEMERALS_SHOWN = 100, 5


@dataclass(frozen=True, slots=True)
class Straggler:
    """A text is empty if it is not known."""

    session: str
    #: The client's address: at the old server if that tells it, else the last one at the cluster.
    address: str
    #: The old client address at which it is connected.
    connected_at: str
    #: The `server.N` that opened the session.
    opened_at: str
    timeout_ms: int
    ephemerals_count: int
    ephemerals: list[str]


def stragglers_of(
    tree: Tree, strays: Strays, clients: Mapping[int, tuple[str, str]], servers: Iterable[OldServer], viewer: Viewer
) -> list[Straggler]:
    """Owners of ephemerals come first. `clients` are as from `OldPorts.clients_at`."""
    openers = {each.number % 256: f"server.{each.number} ({each.peer.rpartition(':')[0]})" for each in servers}
    sessions = [tree.sessions[each] for each in strays.sessions if each in tree.sessions]
    found = []
    for session in nsmallest(STRAGGLERS_SHOWN, sessions, key=lambda each: (not each.ephemerals, each.id)):
        address, server = clients.get(session.id, (strays.addresses.get(session.id, ""), ""))
        owned = session.ephemerals or ()
        visible = (path for path in nsmallest(EPHEMERALS_SHOWN, owned) if viewer.may_find(tree, path))
        found.append(
            Straggler(
                f"{session.id % (1 << 64):#x}",
                address,
                server,
                openers.get(split_id(session.id)[0], ""),
                session.timeout_ms,
                len(owned),
                [path.decode(errors="replace") for path in visible],
            )
        )
    return found
