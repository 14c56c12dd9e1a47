"""Models the directory of `znoded init`: cluster.toml, the keys, and the bundles that are generated from them."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import NamedTuple
from zlib import crc32

from znoded.deploy.installer.facts import VOTER, Deployment, Member, members_text

#: Values of `Settings.tuning` that pass every check. The server exits at its start, or runs and serves no client.
CRASHES, SERVES_NOBODY = "crashes", "serves nobody"


def machine_of(address: str) -> str:
    """Resolve a host name or an address: m1.a and m1.b:2888 are both on the machine m1."""
    return address.partition(".")[0]


def number_of(name: str) -> int:
    """Return a member's number, or 0 for a proxy."""
    return int(name[7:]) if name.startswith("member-") else 0


def checksum(content: object) -> str:
    return str(crc32(repr(content).encode()))


class Line(NamedTuple):
    """A server's line in cluster.toml."""

    hosts: tuple[str, ...]
    role: str = VOTER
    peer_port: int = 2888


class Settings(NamedTuple):
    """What a server reads only at its start."""

    tuning: str = ""
    ports: tuple[int, ...] = (2281,)
    secret: str = ""
    operators: tuple[str, ...] = ("admin",)


class Config(NamedTuple):
    """A znoded.toml."""

    name: str
    hosts: tuple[str, ...]
    members: tuple[Member, ...]
    settings: Settings

    def peer_of(self, number: int) -> str:
        return next((each.peer for each in self.members if each.number == number), "")


class Keys(NamedTuple):
    """A certificate and a CA file, which a running server reloads."""

    issuer: str
    trusted: tuple[str, ...]
    serial: int = 0
    names: tuple[str, ...] = ()

    def shakes_hands(self, other: Keys) -> bool:
        return self.issuer in other.trusted and other.issuer in self.trusted


class Bundle(NamedTuple):
    config: Config
    keys: Keys
    history: tuple[str, ...]
    deployment: Deployment | None
    is_retired: bool = False


@dataclass
class Directory:
    """`owner` names the cluster that its operator means. Only the invariants know that, and never the planner."""

    owner: str
    keys: Keys
    lines: dict[str, Line]
    settings: Settings = field(default_factory=Settings)
    program: str = "first"
    deployment: Deployment | None = None
    bundles: dict[str, Bundle] = field(default_factory=dict)
    #: The content of each backup, by its file name.
    backups: dict[str, str] = field(default_factory=dict)

    def copy(self) -> Directory:
        return replace(self, lines=dict(self.lines), bundles=dict(self.bundles), backups=dict(self.backups))

    def set(self, **settings) -> None:
        self.settings = self.settings._replace(**settings)

    def edit(self, name: str, **keys) -> None:
        self.lines[name] = self.lines[name]._replace(**keys)

    def revert(self, earlier: Directory) -> None:
        """Make the reverse edit. The bundles keep their history, as after `git revert`."""
        self.lines, self.settings, self.program = dict(earlier.lines), earlier.settings, earlier.program

    @property
    def members(self) -> dict[str, Member]:
        lines = sorted((number_of(name), name, each) for name, each in self.lines.items() if number_of(name))
        return {name: Member(number, f"{each.hosts[0]}:{each.peer_port}", each.role) for number, name, each in lines}

    @property
    def voters(self) -> list[str]:
        return [name for name, each in self.lines.items() if number_of(name) and each.role == VOTER]

    def generated(self) -> dict[str, Bundle]:
        """Return the bundles as `znoded init --update` would leave them."""
        bundles, members = dict(self.bundles), tuple(self.members.values())
        listed = members_text(members)
        for name, line in self.lines.items():
            old = bundles.get(name)
            names = old.keys.names if old and set(line.hosts) <= set(old.keys.names) else line.hosts
            keys, history = self.keys._replace(names=names), old.history if old else ()
            version = f" {checksum((name, line, self.settings, keys, self.program))} {listed}"
            if not history or not history[-1].endswith(version):
                history += (f"{len(history) + 1}{version}",)
            bundles[name] = Bundle(Config(name, line.hosts, members, self.settings), keys, history, self.deployment)
        return bundles

    def record(self, deployment: Deployment | None) -> None:
        """Write or delete the file `deployed`, here and in the listed bundles."""
        self.deployment = deployment
        for name in self.lines.keys() & self.bundles.keys():
            self.bundles[name] = self.bundles[name]._replace(deployment=deployment)
