"""Translates the `server.N` lines and `myid` to the cluster's members, this member's number and its peer listener."""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, replace

from znoded.common.addresses import WILDCARD_HOSTS, endpoint_at, listener_key
from znoded.common.input_files import read_text
from znoded.config.values import shown
from znoded.config.znoded_data import is_cluster_directory
from znoded.config.zoo_cfg.translation import Translation, boolean, integer
from znoded.config.zoo_cfg.weights import check_quorum_is_a_majority

LINE_FORM = "HOST:PEER_PORT:ELECTION_PORT[:participant|:observer][;[[HOST:]CLIENT_PORT][;[HOST:]TLS_PORT]]"
#: The hosts for which Java listens on all interfaces, both IPv4 and IPv6.
WILDCARDS = ("", "::", *WILDCARD_HOSTS)
_HOST = r"\[[^\]]+\]|[^:\[\]]*"
_PEER = re.compile(rf"({_HOST}):([0-9]{{1,5}}):[0-9]{{1,5}}(?::\s*(participant|observer)\s*)?:*", re.IGNORECASE)
_CLIENT = re.compile(rf"(?:({_HOST}):)?([0-9]{{1,5}})")
MAX_MEMBER = 254
#: znoded's own per-server keys in zoo.cfg, `znoded.NAME.N`: NAME -> the parser for its value.
OWN_KEYS: dict[str, Callable[[str], object]] = {"zone": str, "priority": integer}
_NUMBER = r"\+?[0-9]{1,18}"


@dataclass(frozen=True, slots=True)
class ServerLine:
    """A parsed `server.N` value. The election port is dropped, because elections use the peer port."""

    host: str
    port: int
    observer: bool
    #: The host that the client port binds; empty for all interfaces.
    client_host: str
    client_port: int | None
    secure_host: str
    secure_port: int | None


def server_line(text: str) -> ServerLine:
    """Parse a `server.N` value, keeping the first of several addresses. Raises ValueError with the expected form."""
    addresses, _, client_part = text.rstrip(";").partition(";")
    peers = [match for address in addresses.split("|") if (match := _PEER.fullmatch(address.strip()))]
    if len(peers) != addresses.count("|") + 1:
        raise ValueError(LINE_FORM)
    observer = any((peer[3] or "").lower() == "observer" for peer in peers)
    plain, _, secure = client_part.partition(";")
    return ServerLine(_host(peers[0][1]), int(peers[0][2]), observer, *_listener(plain), *_listener(secure))


def _listener(text: str) -> tuple[str, int | None]:
    """Parse `[HOST:]PORT` into (host, port). An empty text gives ("", None). Raises ValueError."""
    if not text.strip():
        return "", None
    if not (match := _CLIENT.fullmatch(text.strip())):
        raise ValueError(LINE_FORM)
    return _host(match[1]) if match[1] else "", int(match[2])


def _host(text: str) -> str:
    """Normalize a host: any IPv6 wildcard becomes `[::]`, and an empty host becomes localhost, as in Java."""
    return "[::]" if re.fullmatch(r"\[[0:]+\]", text) else text or "localhost"


def bound_at(port: int, host: str) -> str:
    """Return the endpoint string that listens on `host` only, as Java does, or on all interfaces for a wildcard."""
    if host in WILDCARDS:
        return endpoint_at(str(port))
    return endpoint_at(str(port), "127.0.0.1" if host.lower() == "localhost" else host)


def own_line(result: Translation) -> tuple[str, ServerLine] | None:
    """Return the key and the parsed value of this member's `server.N` line, or None if it is missing or invalid."""
    for key in result.matching(rf"server\.{_NUMBER}"):
        if int(key.removeprefix("server.")) == result.result("member"):
            try:
                return key, server_line(result.settings[key].value)
            except ValueError:
                return None
    return None


def put_members(result: Translation) -> None:
    """Translate the `server.N` lines and `myid` to `[cluster]` and `member`.

    As in ZooKeeper, a single line with `standaloneEnabled` left on means a standalone server without a peer port.
    """
    lines = _lines(result)
    may_be_standalone = result.get("standaloneEnabled", boolean) is not False
    everywhere = result.get("quorumListenOnAllIPs", boolean)
    if not lines:
        for key in result.matching("initLimit|syncLimit"):
            result.note(key, "is not used by a standalone server, as in ZooKeeper")
        if not may_be_standalone and not result.problems:
            result.refuse("standaloneEnabled", "is false, but there is no server.N line; add them, or remove this key")
        return
    standalone = may_be_standalone and len(result.matching(rf"server\.{_NUMBER}")) == 1
    _put_member(list(lines), result)
    if standalone and is_cluster_directory(result.result("data_dir") or ""):
        result.note(f"server.{min(lines)}", "the peer port is opened, because the data directory is a cluster member's")
    elif standalone:
        why = "one server runs standalone and opens no peer port; set standaloneEnabled=false for a cluster that grows"
        result.note(f"server.{min(lines)}", why)
        if result.table.get("member", 0) > MAX_MEMBER:
            del result.table["member"]  # a standalone ZooKeeper ignores its id too
        return
    result.origins["cluster.members"] = "server.N"
    if _refuse_high_numbers(lines, result):
        return
    if len(lines) > 1 and all(line.host in WILDCARDS for line in lines.values()):
        result.note(f"server.{min(lines)}", "no server line names a host, so all members are on this machine")
        lines = {number: replace(line, host=_loopback_of(line.host)) for number, line in lines.items()}
    members = {number: _member(line) for number, line in lines.items()}
    _drop_shared_client_addresses(members, result)
    for number, member in members.items():
        result.put(f"cluster.members.{number}", member, f"server.{number}")
        _put_zone_and_priority(number, result)
    if dynamic := result.text("dynamicConfigFile"):
        result.put("cluster.dynamic_file", os.path.abspath(dynamic), "dynamicConfigFile")
    if own := own_line(result):
        key, line = own
        is_everywhere = everywhere or line.host in WILDCARDS
        # `localhost` stays a name here: the other members may resolve it to either loopback address.
        result.put("cluster.listen", endpoint_at(str(line.port), "" if is_everywhere else line.host), key)
    check_quorum_is_a_majority([number for number, line in lines.items() if not line.observer], result)


def _put_zone_and_priority(number: int, result: Translation) -> None:
    """Translate `znoded.zone.N` and `znoded.priority.N`. ZooKeeper ignores them, so it can use the same file."""
    for name, convert in OWN_KEYS.items():
        key = f"znoded.{name}.{number}"
        if (value := result.get(key, convert)) is not None:
            result.put(f"cluster.members.{number}.{name}", value, key)


def _loopback_of(wildcard: str) -> str:
    return "[::1]" if ":" in wildcard else "127.0.0.1"


def _refuse_high_numbers(lines: dict[int, ServerLine], result: Translation) -> bool:
    """Reject server ids above `MAX_MEMBER`, and return whether there were any.

    ZooKeeper accepts any id, although only its low byte goes into session ids.
    """
    high = [number for number in lines if number > MAX_MEMBER]
    for number in high:
        result.refuse(
            f"server.{number}",
            f"member numbers go from 0 to {MAX_MEMBER}. Give this server an unused one in every "
            "server's zoo.cfg and in its own myid; ZooKeeper's data and sessions are imported all the same",
        )
    if high:
        result.table.pop("member", None)  # avoids a follow-up error
    return bool(high)


def _lines(result: Translation) -> dict[int, ServerLine]:
    lines: dict[int, ServerLine] = {}
    for key in result.matching(r"server\..*"):
        number = key.removeprefix("server.")
        if not re.fullmatch(_NUMBER, number):
            result.refuse(key, "is invalid: server. must be followed by the number of a member")
        elif int(number) in lines:
            result.refuse(key, f"is a second line for member {int(number)}")
        elif line := result.get(key, server_line):
            lines[int(number)] = line
            if "|" in result.settings[key].value:
                result.note(key, "only the first of its addresses is used")
    return lines


def _member(line: ServerLine) -> dict[str, str]:
    member = {"peer": f"{line.host}:{line.port}", "role": "learner" if line.observer else "voter"}
    if line.client_port is not None:  # a wildcard address cannot be published to clients
        host = line.host if line.client_host in WILDCARDS else line.client_host
        member["client"] = f"{host}:{line.client_port}"
    return member


def _drop_shared_client_addresses(members: dict[int, dict[str, str]], result: Translation) -> None:
    """Remove client addresses that several members have in common, so that they are not published.

    Some zoo.cfg templates end every `server.N` line with this server's own client port. If several servers run on one
    host, that gives them all the same address.
    """
    keys = {number: listener_key(each["client"], each["peer"]) for number, each in members.items() if "client" in each}
    counts = Counter(keys.values())
    for number in (number for number, key in keys.items() if counts[key] > 1):
        del members[number]["client"]
        result.note(f"server.{number}", "its client address is also another server's, so it is not published")


def _put_member(numbers: list[int], result: Translation) -> None:
    """Set this member's number from the first line of `myid`. The file is optional if there is only one server."""
    directories = [each for each in (result.table.get("data_dir"), result.overrides.get("data_dir")) if each]
    paths = [os.path.join(str(directory), "myid") for directory in directories]
    if not paths:
        return
    path = next(filter(os.path.exists, paths), paths[0])
    try:
        text = read_text(path, strict=False)  # only the first line counts
    except OSError as error:
        if len(numbers) > 1 or not isinstance(error, FileNotFoundError):
            result.refuse("myid", f"{path} cannot be read: {error.strerror}")
        result.put("member", numbers[0], f"server.{numbers[0]}")  # avoids a follow-up error
        return
    first = text.strip().splitlines()[0].strip() if text.strip() else ""
    if re.fullmatch(_NUMBER, first):
        result.put("member", int(first), "myid")
    else:
        result.refuse("myid", f"{path} holds {shown(first)}: it must hold the N of this member's server.N line")
        result.put("member", numbers[0], "myid")
