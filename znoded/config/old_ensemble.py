"""Reads the zoo.cfg of the ZooKeeper ensemble that a live migration follows. Unsupported settings are tolerated."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from functools import partial

from znoded.common.addresses import HOST, MAX_PORT, bracketed
from znoded.config import zoo_cfg
from znoded.config.schema import Config
from znoded.config.values import Problem
from znoded.config.znoded_data import is_znoded_directory
from znoded.config.zoo_cfg import sasl, sources
from znoded.config.zoo_cfg.servers import WILDCARDS, ServerLine, server_line
from znoded.config.zoo_cfg.translation import Translation, integer, port, property_boolean, property_integer

KEY = "migrate.zoo_cfg"
#: ZooKeeper's defaults.
TICK_MS, MAX_BUFFER_BYTES = 3_000, 0xFFFFF
_STORE_KEYS = ("location", "password", "passwordPath")


@dataclass(frozen=True, slots=True)
class OldServer:
    """A ZooKeeper server. `clients` are its client HOST:PORTs; the first is given to clients that return to it."""

    number: int
    peer: str
    is_observer: bool = False
    clients: tuple[str, ...] = ()

    @classmethod
    def of_line(cls, number: int, line: ServerLine, more: Iterable[str] = ()) -> OldServer:
        """Create a server from its `server.N` line. `more` are its client addresses from other keys of zoo.cfg."""
        ends = (line.client_host, line.client_port), (line.secure_host, line.secure_port)
        plain, secure = ([f"{line.host if host in WILDCARDS else host}:{at}"] if at else [] for host, at in ends)
        return cls(number, f"{line.host}:{line.port}", line.observer, tuple(dict.fromkeys([*plain, *more, *secure])))


@dataclass(frozen=True, slots=True)
class SharedPort:
    """A `clientPort` or `secureClientPort` from one zoo.cfg, assumed to apply on all ZooKeeper servers in `hosts`."""

    port: int
    hosts: tuple[str, ...]
    #: The address to which the zoo.cfg binds the port; empty for all interfaces.
    interface: str = ""


@dataclass(frozen=True, slots=True)
class Store:
    """A key store or trust store. A password in the file `password_path` takes precedence over `password`."""

    path: str
    password: str = field(default="", repr=False)
    password_path: str = ""


@dataclass(frozen=True, slots=True)
class QuorumTls:
    key_store: Store
    trust_store: Store
    verifies_host: bool = True


@dataclass(frozen=True, slots=True)
class OldEnsemble:
    """The ZooKeeper ensemble to migrate from, as its zoo.cfg describes it.

    `service` is that zoo.cfg translated to znoded's configuration keys, leaving out the directories and the servers.
    """

    servers: tuple[OldServer, ...]
    tick_ms: int = TICK_MS
    init_ticks: int = 10
    sync_ticks: int = 5
    max_buffer_bytes: int = MAX_BUFFER_BYTES
    #: User and password for quorum SASL.
    login: tuple[str, str] | None = field(default=None, repr=False)
    service: Translation = field(default_factory=lambda: Translation("", {}), repr=False)
    tls: QuorumTls | None = None
    shared_ports: tuple[SharedPort, ...] = ()


class EnsembleError(ValueError):
    """Raised if a zoo.cfg does not describe an ensemble that a live migration can follow."""

    def __init__(self, message: str, is_missing_file: bool = False) -> None:
        super().__init__(message)
        self.is_missing_file = is_missing_file


def read_ensemble(path: str) -> OldEnsemble:
    """Read the ensemble's servers and settings from the zoo.cfg at `path`. Raises EnsembleError."""
    file = Translation(path, {}, as_zookeeper=True)
    try:
        sources.collect(file, {})
        file.problems = [problem for problem in file.problems if problem.key == "dynamicConfigFile"]
        servers, shared_ports = _servers(file)
        service = zoo_cfg.read_service(path, max(servers, key=lambda each: bool(each.clients)).number if servers else 0)
    except (OSError, ValueError) as error:
        raise EnsembleError(
            f"{path} cannot be read: {sources.reason(error)}", isinstance(error, FileNotFoundError)
        ) from error
    ensemble = OldEnsemble(
        servers,
        _positive(file, "tickTime", TICK_MS),
        _positive(file, "initLimit", 10),
        _positive(file, "syncLimit", 5),
        max(file.get("jute.maxbuffer", property_integer) or 0, 0) or MAX_BUFFER_BYTES,
        _login(file),
        service,
        _tls(file),
        shared_ports,
    )
    if file.problems:
        raise EnsembleError(
            f"{path}: {'; '.join(map(str, file.problems))}", any(each.is_missing_file for each in file.problems)
        )
    if not ensemble.servers:
        raise EnsembleError(
            f"{path} has no server.N line, and a standalone ZooKeeper has no quorum port to follow; restart it with "
            "standaloneEnabled=false and one server.N line (3.5 or later), or use znoded import"
        )
    return ensemble


def migration_problems(config: Config) -> Iterator[Problem]:
    """Yield the problems of `[migrate]`: an unusable zoo.cfg, a missing `auth.require`, or colliding server ids."""
    if config.migrate is None:
        return
    try:
        ensemble = read_ensemble(config.migrate.zoo_cfg)
    except EnsembleError as error:
        yield Problem(KEY, str(error), error.is_missing_file)
        return
    required = ensemble.service.result("auth.require")
    if required and not config.auth.require and not is_znoded_directory(config.data_dir):
        yield Problem(
            "auth.require",
            f"is not set, and ZooKeeper requires a login ({ensemble.service.origins['auth.require']}); it believes the "
            f"cluster, so anybody could use it through this member. Set auth.require = {json.dumps(required)}",
        )
    taken = {server.number % 256 for server in ensemble.servers}
    if both := sorted(taken & {config.member, *config.cluster.members}):
        free = next((number for number in range(101, 255) if number not in taken), 101)
        yield Problem(
            "member" if both == [config.member] else "cluster.members",
            f"{', '.join(map(str, both))} is also a ZooKeeper server id in {config.migrate.zoo_cfg}, so that session "
            f"ids could collide; number the members differently, for example from {free}",
        )


def _positive(file: Translation, key: str, default: int) -> int:
    value = file.get(key, integer)
    return value if value is not None and value > 0 else default


def _servers(file: Translation) -> tuple[tuple[OldServer, ...], tuple[SharedPort, ...]]:
    """Return the ensemble's servers, and the `clientPort` and `secureClientPort` that they are assumed to share.

    Only one server's zoo.cfg is known, so its ports are assumed for every server whose `server.N` line has none.
    """
    lines = dict(_lines(file))
    more: dict[int, list[str]] = {number: [] for number in lines}
    shared = []
    without_port = [number for number, line in lines.items() if not line.client_port]
    without_tls = [number for number, line in lines.items() if not line.secure_port]
    for key, numbers in (("clientPort", without_port), ("secureClientPort", without_tls)):
        client_port, interface = file.get(key, port), file.get(f"{key}Address", _interface) or ""
        if client_port and numbers:
            shared.append(SharedPort(client_port, tuple(lines[number].host for number in numbers), interface))
            for number in numbers:
                more[number].append(f"{lines[number].host}:{client_port}")
            if interface and interface not in shared[-1].hosts:  # no matter which server gets this address
                more[numbers[0]].append(f"{interface}:{client_port}")
    return tuple(OldServer.of_line(number, line, more[number]) for number, line in lines.items()), tuple(shared)


def _interface(text: str) -> str:
    """Parse a bind address into a host; empty for all interfaces. As in Java, an empty input means localhost."""
    host = bracketed(text.strip("[]")) if ":" in text else text or "localhost"
    if not re.fullmatch(f"{HOST}:", f"{host}:"):
        raise ValueError("a host name or an IP address")
    return "" if re.fullmatch(r"[\[\]0:.]+", host) else host


def _lines(file: Translation) -> Iterator[tuple[int, ServerLine]]:
    for key in file.matching(r"server\.\+?[0-9]{1,18}"):
        line = file.get(key, server_line)
        if line and max(line.port, line.client_port or 0, line.secure_port or 0) > MAX_PORT:
            file.refuse(key, f"has a port above {MAX_PORT}")
        elif line and line.host in WILDCARDS:  # a member would connect to its own host, and find the client port closed
            file.refuse(key, f"has the host {line.host}: in this copy, write the host at which the members reach it")
        elif line:
            yield int(key.removeprefix("server.")), line


def _tls(file: Translation) -> QuorumTls | None:
    if not file.get("sslQuorum", property_boolean):
        return None
    verifies_host = file.get("ssl.quorum.hostnameVerification", property_boolean) is not False
    return QuorumTls(_store(file, "ssl.quorum.keyStore"), _store(file, "ssl.quorum.trustStore"), verifies_host)


def _store(file: Translation, key: str) -> Store:
    """Read the settings of the key store or trust store `key`.

    Relative paths start at zoo.cfg's directory, because ZooKeeper's working directory is not known.
    """
    location, password, password_path = (file.text(f"{key}.{name}") or "" for name in _STORE_KEYS)
    if not location:
        file.refuse(f"{key}.location", "is not set, and sslQuorum needs it")
    beside = partial(os.path.join, os.path.dirname(file.path))
    return Store(beside(location), password, password_path and beside(password_path))


def _login(file: Translation) -> tuple[str, str] | None:
    """Return the user and password for quorum SASL from the JAAS file; None if not required or not found."""
    if not file.get("quorum.auth.learnerRequireSasl", property_boolean):
        return None
    section = file.text("quorum.auth.learner.saslLoginContext") or "QuorumLearner"
    if sources.JAAS_FILE not in file.settings:
        java_env = os.path.join(os.path.dirname(file.path), "java.env")
        file.refuse(sources.JAAS_FILE, f"is not set, and quorum SASL needs it; set it in this file or in {java_env}")
    sections = sasl.read_sections(file)
    if sections is None:
        return None
    for module in sections[1].get(section, []):
        if {"username", "password"} <= module.options.keys():
            return module.options["username"], module.options["password"]
    why = f"{sections[0]} has no section {section} with username and password; znoded has DIGEST-MD5 and no Kerberos"
    file.refuse(sources.JAAS_FILE, why)
    return None
