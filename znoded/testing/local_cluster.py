"""A cluster of processes on this machine."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any, Generic, NamedTuple, Self, TypeVar

import tomlkit

from znoded.library_core.forks import Origin
from znoded.testing.ports import HOST, endpoint
from znoded.testing.process import POLL_INTERVAL_S, START_TIMEOUT_S, Process
from znoded.testing.settings import Settings, merged

P = TypeVar("P", bound=Process)


class Ports(NamedTuple):
    """The ports at which one member is reached."""

    client: int
    admin: int
    peer: int
    api: int | None = None


def member_settings(number: int, ports: Sequence[Ports]) -> dict[str, Any]:
    """Return the settings that give a member its number and the addresses of all members. Numbers begin at 1."""
    members = {
        str(each_number): {"peer": f"{HOST}:{each.peer}", "client": f"{HOST}:{each.client}"}
        for each_number, each in enumerate(ports, 1)
    }
    return {"member": number, "cluster": {"members": members}}


def member_directory(directory: Path, number: int) -> Path:
    """Return a member's subdirectory of `directory`, creating it if needed."""
    path = directory / f"member-{number}"
    path.mkdir(parents=True, exist_ok=True)
    return path


class LocalCluster(Generic[P]):
    """A cluster of local server processes, which a `with` block starts and stops. `cluster[0]` is member 1."""

    def __init__(self, members: Sequence[P]) -> None:
        self.members = tuple(members)
        self._origin = Origin()

    @staticmethod
    def on_ports(directory: Path, ports: Sequence[Ports], config: Settings = "") -> LocalCluster[Process]:
        """Create a cluster with one member for each entry of `ports`. Members reuse any data below `directory`."""
        members = []
        for number, own in enumerate(ports, 1):
            api = {} if own.api is None else {"api": {"listen": endpoint(own.api)}}
            toml = tomlkit.dumps(merged(config, member_settings(number, ports), api))
            members.append(Process(member_directory(directory, number), toml, own.client, own.admin))
        return LocalCluster(members)

    def __getitem__(self, index: int) -> P:
        return self.members[index]

    def __iter__(self) -> Iterator[P]:
        return iter(self.members)

    def __len__(self) -> int:
        return len(self.members)

    @property
    def hosts(self) -> str:
        """The connection string for a ZooKeeper client, with all members."""
        return ",".join(member.address for member in self)

    @property
    def api_hosts(self) -> str:
        """The comma-separated HTTP API addresses of all members, for `asyncio_client` and `twisted_client`."""
        return ",".join(member.api_hosts for member in self)

    def start(self) -> None:
        """Start the members that are not running, and return when all serve. Raises RuntimeError, with a log."""
        for member in self:
            if not member.launched:
                member.launch()
        self.wait_until_it_serves()

    def wait_until_it_serves(self) -> None:
        """Wait until all reachable members serve clients. Raises RuntimeError at once if any member exits."""
        for member in self._reachable():
            member.wait_until(partial(self._serves, member))

    def _serves(self, member: P) -> bool:
        for each in self:
            each.check_alive()
        return member.serves()

    def _reachable(self) -> list[P]:
        """Return the members that can take part in a quorum: launched and not paused."""
        return [member for member in self if member.launched and not member.paused]

    def leader(self) -> P:
        """Wait until there is exactly one leader, and return it. Raises RuntimeError on timeout."""
        deadline_s = time.monotonic() + START_TIMEOUT_S
        while time.monotonic() < deadline_s:
            leaders = [member for member in self._reachable() if member.mode() in ("leader", "standalone")]
            if len(leaders) == 1:
                return leaders[0]
            time.sleep(POLL_INTERVAL_S)
        logs = "".join(f"\nlog of {member.address}:\n{member.log()}" for member in self)
        raise RuntimeError(f"no leader after {START_TIMEOUT_S:.0f} s{logs}")

    def stop(self) -> None:
        """Shut down all members, one after another. Their data stays."""
        with ExitStack() as members:
            for member in self:
                members.callback(member.stop)

    def close(self) -> None:
        """Stop all members, as at the end of a `with` block. Does nothing in a forked process."""
        if not self._origin.is_inherited:
            self.stop()

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
