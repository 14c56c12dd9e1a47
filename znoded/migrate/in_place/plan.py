"""Derives a migration plan from a zoo.cfg, and the member's configuration from the plan. Changes no file."""

from __future__ import annotations

import os
import re
import shlex
import tomllib
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import javaproperties

from znoded.common.addresses import MAX_PORT, Address, endpoint_at
from znoded.common.input_files import MAX_TEXT_BYTES, read_bytes, read_text
from znoded.common.volume import contents_of
from znoded.config import Config, load_zoo_cfg, parse, zoo_cfg
from znoded.config.values import bind_address
from znoded.config.zoo_cfg import sources
from znoded.config.zoo_cfg.sasl import jaas_path
from znoded.config.zoo_cfg.servers import OWN_KEYS, WILDCARDS, server_line
from znoded.config.zoo_cfg.translation import NO_JVM, Jvm, Translation
from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place.old_process import find_jvm
from znoded.migrate.in_place.ports import LOOPBACK, Ports, candidates, first_free, port_count
from znoded.migrate.in_place.rendezvous import Offer
from znoded.status.process import release_text

#: The name of the work directory. It is inside ZooKeeper's dataDir, which is sure to be on persistent storage.
WORK_DIR = "znoded"
FIRST_MEMBER, MEMBER_COUNT = 101, 255
_LOG_FLAG = re.compile(r"-Dzookeeper\.(log|root|console)\.")
_STANDALONE = (
    "a standalone ZooKeeper has no quorum port to follow. Stop it and run znoded serve --zoo-cfg, which keeps its data "
    "and sessions. For a migration with a way back (3.5 or later), first restart it as an ensemble of one: add "
    "standaloneEnabled=false, initLimit=10, syncLimit=5 and server.1=127.0.0.1:2888:3888 to zoo.cfg, and write 1 into "
    "the file myid in its dataDir"
)


@dataclass(frozen=True, slots=True)
class Edit:
    """A planned edit of a ZooKeeper configuration file. `before` and `after` are its bytes, decoded as Latin-1."""

    path: str
    before: str
    after: str
    owner: tuple[int, int]
    mode: int


@dataclass(frozen=True, slots=True)
class Plan:
    """The settings and file edits for migrating one machine, stored as `plan.json`. All paths are absolute."""

    zoo_cfg: str
    #: ZooKeeper's dataDir, then its dataLogDir if that differs.
    directories: list[str]
    edits: list[Edit]
    offer: Offer
    first_port: int
    ports: Ports
    #: The interface on which to listen for the other machines; empty means all.
    interface: str
    config_path: str
    #: The user and group that the member runs as.
    owner: tuple[int, int]
    #: The member's configuration, without the members and `[migrate]`.
    table: dict[str, Any]
    #: ZooKeeper's settings: the keys of its files, and its JVM flags.
    keys: dict[str, str]
    flags: list[str]
    notes: list[str]
    #: The znoded version at planning time. Members report it in `srvr` until they restart, even after an upgrade.
    release: str = field(default_factory=release_text)

    @property
    def server(self) -> int:
        return self.offer.server

    @property
    def servers(self) -> list[int]:
        return sorted(map(int, self.offer.lines))

    @property
    def ensemble_name(self) -> str:
        """The ensemble's name for confirmation prompts: its zoo.cfg and its quorum addresses."""
        lines = map(server_line, self.offer.lines.values())
        return f"{self.zoo_cfg} ({', '.join(f'{line.host}:{line.port}' for line in lines)})"

    @property
    def voters(self) -> int:
        return sum(not server_line(line).observer for line in self.offer.lines.values())

    @property
    def data_dir(self) -> str:
        """The member's data directory."""
        return str(self.table["data_dir"])

    @property
    def log_dir(self) -> str | None:
        """The directory of the member's write-ahead log, if that is not in its data directory."""
        return self.table.get("log", {}).get("dir")  # type: ignore[no-any-return]

    @property
    def reads(self) -> str:
        """The member's read consistency setting, `client.reads`, from its file, which the operator may have edited."""
        table = self.table
        with suppress(OSError, ValueError):
            table = tomllib.loads(read_text(self.config_path))
        return str(table.get("client", {}).get("reads", Config().client.reads))

    @property
    def member_directories(self) -> list[str]:
        return [self.data_dir, *filter(None, [self.log_dir])]

    @property
    def admin_address(self) -> str:
        return f"{LOOPBACK}:{self.ports.admin}"

    @property
    def admin_options(self) -> str:
        """The command-line options that point a znoded command at this member."""
        return f"--admin {self.admin_address} --data-dir {shlex.quote(self.data_dir)}"

    @property
    def supervisor_needs(self) -> str:
        """Setup advice that continues "The supervisor ...": its command, and the directories to make writable."""
        writable = " ".join(f'"{path}"' if " " in path else path for path in self.member_directories)
        return (
            f"has to run znoded serve --config {shlex.quote(self.config_path)}, and let it write to its directories "
            f"(in a systemd unit with ProtectSystem: ReadWritePaths={writable})"
        )

    @property
    def ensemble_dir(self) -> Path:
        """The directory for the generated zoo.cfg and java.env that describe the ZooKeeper ensemble to the member."""
        return Path(f"{self.config_path}.ensemble")


def _read_settings(path: str, jvm: Jvm) -> Translation:
    settings = Translation(path, {}, as_zookeeper=True, jvm=jvm)
    try:
        sources.collect(settings, {})
    except (OSError, ValueError) as error:
        raise MigrationError(f"{path} cannot be read: {sources.reason(error)}") from error
    return settings


def work_dir_of(path: str) -> Path:
    """Return the directory that holds the migration's state for the zoo.cfg at `path`. Raises MigrationError."""
    if not (data_dir := _read_settings(path, find_jvm(path)).text("dataDir")):
        raise MigrationError(f"{path} has no dataDir; give the zoo.cfg that this machine's ZooKeeper runs with")
    return Path(os.path.abspath(data_dir), WORK_DIR)


def check_unedited(path: str) -> None:
    """Raise MigrationError if `znoded migrate run` has edited this zoo.cfg or its dynamic file. Also raises OSError.

    Call this when no saved migration plan was found: the edits then show that the plan was moved or lost.
    """
    for each in filter(None, (path, _read_settings(path, find_jvm(path)).text("dynamicConfigFile"))):
        if os.path.isfile(each) and DISABLED.encode() in read_bytes(each, MAX_TEXT_BYTES):
            raise MigrationError(
                f"{each} was edited by znoded migrate run, and {work_dir_of(path)} has no plan. If dataDir is "
                "relative, run this from the same directory as before; if the plan was moved, put it back. If it is "
                f"lost, go back by hand, and restore the lines that begin with {DISABLED.strip()!r}"
            )


def check_same_flags(plan: Plan) -> None:
    """Raise MigrationError if ZooKeeper's JVM flags have changed since the plan was made."""
    if (jvm := find_jvm(plan.zoo_cfg)).gap:
        return
    flags = _settings(zoo_cfg.read(plan.zoo_cfg, {}, {}, as_zookeeper=True, jvm=jvm))[1]
    if names := {flag.partition("=")[0] for flag in {*flags} ^ {*plan.flags} if not _LOG_FLAG.match(flag)}:
        raise MigrationError(
            f"{jvm.name} has other flags than the plan: {', '.join(sorted(names))}. Run the command with --undo on "
            "every machine, and begin again"
        )


def make_plan(
    path: str,
    first_port: int,
    config_path: str | None,
    data_dir: str | None,
    owner: tuple[int, int] | None,
    log_disk: str | None = None,
    reads: str | None = None,
) -> Plan:
    """Plan the ports, paths and edits to migrate the zoo.cfg at `path`. Raises MigrationError, ConfigError, OSError."""
    path, work_dir, jvm = os.path.abspath(path), work_dir_of(path), find_jvm(path)
    config, notes = load_zoo_cfg(path, as_zookeeper=True, jvm=jvm)
    if not config.cluster.members:
        raise MigrationError(_STANDALONE)
    if first_port + port_count(len(config.cluster.members)) - 1 > MAX_PORT:
        raise MigrationError(f"--first-port leaves no room for {port_count(len(config.cluster.members))} ports")
    translation = zoo_cfg.read(path, {}, os.environ, as_zookeeper=True, jvm=jvm)
    lines = {str(int(key[7:])): translation.settings[key].value for key in translation.matching(r"server\..*")}
    plain, secure = _client_addresses(translation, config, lines[str(config.member)])
    interface = _bind_address(config.peer_listen)[0]
    reserved = {int(port) for line in lines.values() for port in re.findall(r"[:;]\s*([0-9]+)\b", line)}
    ports = first_free(candidates(first_port, config.cluster.members, config.member), interface, reserved)
    directories = [config.data_dir, *filter(None, [config.log.dir])]
    table = translation.table | {
        "member": member_numbers(list(config.cluster.members))[config.member],
        "data_dir": os.path.abspath(data_dir or work_dir / "data"),
        "admin": {"listen": endpoint_at(str(ports.admin), LOOPBACK)},
        "log": {key: value for key, value in translation.table.get("log", {}).items() if key != "dir"},
    }
    if (log_disk := log_disk or config.log.dir) and log_disk != table["data_dir"]:
        table["log"]["dir"] = os.path.join(log_disk, "znoded-log")  # an undo could not rename a mount point
    if reads:
        table["client"] = table["client"] | {"reads": reads}
    table["cluster"] = {key: value for key, value in table["cluster"].items() if key not in ("members", "dynamic_file")}
    table["cluster"]["listen"] = endpoint_at(str(ports.peer), interface)
    status = os.stat(config.data_dir)
    plan = Plan(
        path,
        directories,
        _edits(path, config, ports.private),
        Offer(config.member, ports.peer, lines, plain, secure),
        first_port,
        ports,
        interface,
        os.path.abspath(config_path or work_dir / "znoded.toml"),
        owner or (status.st_uid, status.st_gid),
        table,
        *_settings(translation),
        [*notes, *_unused_flags(path, jvm), *_notes(config, ports, has_plain=plain is not None)],
    )
    _check_paths(plan)
    return plan


def nearest_existing(path: str) -> Path:
    return next(each for each in (Path(path), *Path(path).parents) if each.exists())


def member_numbers(servers: list[int]) -> dict[int, int]:
    """Give each ZooKeeper server's successor a member number. Server ids are avoided, lest session ids collide."""
    numbers = (number % MEMBER_COUNT for number in range(FIRST_MEMBER, FIRST_MEMBER + MEMBER_COUNT))
    return dict(zip(sorted(servers), (number for number in numbers if number not in servers), strict=False))


def _bind_address(endpoint: str) -> tuple[str, int]:
    address = bind_address(endpoint)
    assert address is not None, "a zoo.cfg gives TCP endpoints"
    return "" if address.interface in (*WILDCARDS, "0.0.0.0") else address.interface, address.port


def _client_addresses(translation: Translation, config: Config, own_line: str) -> list[tuple[str, int] | None]:
    """Return (interface, port) of ZooKeeper's plain and TLS client listeners, with None for one that it lacks.

    `config` alone is not enough: it has a default client port even where ZooKeeper has none.
    """
    has_plain = "clientPort" in translation.settings or server_line(own_line).client_port is not None
    listeners = config.client.listen if has_plain else (), config.client.tls_listen
    addresses = [_bind_address(each[0]) if each else None for each in listeners]
    if not any(addresses) or any(address and not address[1] for address in addresses):
        raise MigrationError(f"{translation.path} gives server.{config.member} no fixed client port to take over")
    return addresses


def _edits(path: str, config: Config, private_port: int) -> list[Edit]:
    keys = [*CLIENT_PORT_KEYS, *(["metricsProvider.className"] if config.metrics.listen else [])]
    # Make a relative dataDir absolute. Otherwise it, and the plan in it, could not be found once ZooKeeper has stopped.
    is_relative = not os.path.isabs(_read_settings(path, NO_JVM).text("dataDir") or "")
    keys += ["dataDir"] if is_relative else []
    edits = []
    for each in filter(None, (path, config.cluster.dynamic_file)):
        before, status = read_bytes(each, MAX_TEXT_BYTES), os.stat(each)
        after = without_client_ports(before, config.member, keys)
        after = with_private_port(after, private_port) if each == path else after
        if is_relative and each == path:
            after += f"{javaproperties.join_key_value('dataDir', config.data_dir)}\n".encode()
        if after != before:
            texts = before.decode("latin-1"), after.decode("latin-1")
            edits.append(Edit(each, *texts, (status.st_uid, status.st_gid), status.st_mode & 0o7777))
    return edits


def _settings(translation: Translation) -> tuple[dict[str, str], list[str]]:
    """Return (zoo.cfg settings, JVM flags) with paths made absolute, as the member has another working directory."""
    keys, flags = {}, []
    for key, setting in translation.settings.items():
        value = setting.value
        if value and key == sources.JAAS_FILE:
            value = os.path.abspath(jaas_path(value, translation))
        elif value and key.endswith(("Store.location", "Store.passwordPath")):
            value = os.path.abspath(value)
        if setting.source:
            flags.append(f"-D{'' if sources.UNPREFIXED.fullmatch(key) else sources.PREFIX}{key}={value}")
        elif key != "dynamicConfigFile" and not key.startswith("server."):
            keys[key] = value
    return keys, flags


def _unused_flags(path: str, jvm: Jvm) -> list[str]:
    """Return a note for each JVM flag that is in ZooKeeper's start scripts but not in its running process."""
    written, used = _read_settings(path, NO_JVM).settings, _read_settings(path, jvm).settings
    unused = (each for key, each in written.items() if each.source and key not in used)
    return [f"{each.name}: has no effect, because {jvm.name} runs without it" for each in unused]


def _notes(config: Config, ports: Ports, has_plain: bool) -> list[str]:
    notes = []
    if config.admin.listen:
        notes.append(
            f"ZooKeeper's AdminServer port is not taken over; the member's admin listener is {LOOPBACK}:{ports.admin} "
            "until you change admin.listen, after the migration"
        )
    if not has_plain:
        notes.append(f"until it is stopped, ZooKeeper takes connections without TLS at {LOOPBACK}:{ports.private}")
    if sum(member.role == "voter" for member in config.cluster.members.values()) < 3:
        notes.append("with fewer than three voters, nobody is served while a ZooKeeper server restarts, twice each")
    return notes


def _check_paths(plan: Plan) -> None:
    for path in (*(edit.path for edit in plan.edits), *plan.directories):
        if not os.access(path, os.W_OK):
            raise MigrationError(f"{path} is not writable; run this as its owner or as root")
    for path in plan.member_directories:
        if os.path.lexists(path) and (not os.path.isdir(path) or contents_of(path)):
            raise MigrationError(
                f"{path} is not an empty directory, and may hold a member's data. Name a new one with "
                f"{'--data-dir' if path == plan.data_dir else '--log-dir'}; or empty it, if an undo has ended on every "
                "machine since it was used"
            )
    if os.path.lexists(plan.config_path):
        raise MigrationError(f"{plan.config_path} exists; remove it, or name another file with --config")
    for path in (*plan.member_directories, os.path.dirname(plan.config_path)):
        nearest = nearest_existing(path)
        if not (nearest.is_dir() and os.access(nearest, os.W_OK)):
            raise MigrationError(f"{path} cannot be created: {nearest} is not a writable directory")


# ---- the member's files, once all machines' addresses are known


def host_of(server: int, offers: Mapping[int, Offer]) -> str:
    """Return a server's host as the other machines name it. Its own zoo.cfg may have a wildcard or private address."""
    views = (offers[each].host_of(server) for each in (*sorted(offers.keys() - {server}), server))
    return next(filter(None, views), LOOPBACK)


def address_of(address: tuple[str, int], host: str) -> str:
    """Format a listener's (interface, port) as HOST:PORT, using `host` if it listens on all interfaces."""
    interface, port = address
    return str(Address(interface, port)) if interface else f"{host}:{port}"


def ensemble_files(plan: Plan, offers: Mapping[int, Offer]) -> dict[str, str]:
    """Return a zoo.cfg and java.env, by file name, with ZooKeeper's original settings and each server in `offers`."""
    keys, flags = dict(plan.keys), []
    for flag in plan.flags:
        if re.search(r"\s", flag):  # java.env would split it
            name, _, value = flag.removeprefix("-D").partition("=")
            keys[name.removeprefix(sources.PREFIX)] = value
        else:
            flags.append(flag)
    for server, offer in sorted(offers.items()):
        line, host = server_line(offer.lines[str(server)]), host_of(server, offers)
        election_port = re.findall(r":([0-9]+)", re.sub(r"\[.*?\]", "", offer.lines[str(server)]))[1]
        client = f";{address_of(offer.plain, host)}" if offer.plain else ""
        if offer.secure and plan.offer.secure and "secureClientPort" not in keys:
            client = f"{client or ';'};{address_of(offer.secure, host)}"
        role = "observer" if line.observer else "participant"
        keys[f"server.{server}"] = f"{host}:{line.port}:{election_port}:{role}{client}"
    return {
        "zoo.cfg": javaproperties.dumps(keys, timestamp=False),
        "java.env": f"SERVER_JVMFLAGS={shlex.quote(' '.join(flags))}\n",
    }


def member_config(plan: Plan, offers: Mapping[int, Offer]) -> Config:
    """Build the member's configuration from the machines' addresses, `offers`. Raises ConfigError.

    The files that `ensemble_files` returns must be on disk.
    """
    members, numbers = {}, member_numbers(plan.servers)
    for server, offer in offers.items():
        line, host = server_line(offer.lines[str(server)]), host_of(server, offers)
        member = {"peer": f"{host}:{offer.peer_port}", "role": "learner" if line.observer else "voter"}
        if line.client_port is not None:  # Curator takes addresses only from server lines that have a client port
            member["client"] = f"{host if line.client_host in WILDCARDS else line.client_host}:{line.client_port}"
        members[str(numbers[server])] = member | {
            name: convert(plan.keys[key])
            for name, convert in OWN_KEYS.items()
            if (key := f"znoded.{name}.{server}") in plan.keys
        }
    secure = [address_of(each.secure, host_of(server, offers)) for server, each in offers.items() if each.secure]
    migrate = {"zoo_cfg": str(plan.ensemble_dir / "zoo.cfg"), "client_addresses": sorted(secure), "in_place": True}
    return parse(plan.table, {"cluster.members": members, "migrate": migrate}, source=plan.config_path)


# ---- the edit that takes the client ports out of ZooKeeper's files, and keeps all other bytes

CLIENT_PORT_KEYS = ("clientPort", "clientPortAddress", "secureClientPort", "secureClientPortAddress")
DISABLED = "# znoded migrate run: "
_LINE = re.compile(r"[^\r\n]+")


def without_client_ports(content: bytes, server: int, keys: Collection[str] = CLIENT_PORT_KEYS) -> bytes:
    """Return a zoo.cfg or dynamic file with `keys` commented out and the client address cut from `server`'s line."""
    text = content.decode("latin-1")
    pieces = []
    for entry in javaproperties.parse(text):
        if isinstance(entry, javaproperties.KeyValue):
            key = entry.key.strip()
            if key in keys:
                pieces.append(_comment_out(entry.source))
                continue
            if re.fullmatch(rf"server\.\+?0*{server}", key) and ";" in entry.value:
                # A dynamic file allows comments too. A server line needs no escaping.
                line = f"{key}={entry.value.partition(';')[0].strip()}"
                pieces.append(_end_line(_comment_out(entry.source), _newline(text)) + line + _newline(text))
                continue
        pieces.append(entry.source)
    return "".join(pieces).encode("latin-1")


def with_private_port(content: bytes, port: int) -> bytes:
    """Append a loopback client port to a zoo.cfg. ZooKeeper 3.4 needs some port, and `srvr` probes use this one."""
    text = content.decode("latin-1")
    newline = _newline(text)
    if text.rstrip("\r\n").endswith("\\"):  # a trailing backslash would join the next line
        text = _end_line(text, newline) + newline
    added = f"clientPortAddress={LOOPBACK}{newline}clientPort={port}{newline}"
    return (_end_line(text, newline) + added).encode("latin-1")


def _comment_out(source: str) -> str:
    return _LINE.sub(lambda line: DISABLED + line[0], source)


def _newline(text: str) -> str:
    return found[0] if (found := re.search(r"\r\n?|\n", text)) else "\n"


def _end_line(text: str, newline: str) -> str:
    return text if text.endswith(("\r", "\n")) else text + newline
