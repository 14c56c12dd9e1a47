"""Probes which clients and requests ZooKeeper refuses, and compares that with this member's configuration.

ZooKeeper's files may not show all of its flags. No probe changes a znode: differences that only a write or a secret
would reveal are left to `settings.py` and `rehearsal.py`.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial

from znoded.common.login_schemes import IP
from znoded.config import Config
from znoded.config.old_ensemble import MAX_BUFFER_BYTES
from znoded.config.schema import MAX_CLUSTER_COMMAND_BYTES
from znoded.config.values import EVERY_WORD
from znoded.jute.errors import ErrorCode
from znoded.jute.frames import frame
from znoded.jute.ops import Op
from znoded.jute.primitives import INT
from znoded.jute.records import ConnectRequest
from znoded.migrate.checks.named import Check, Problem
from znoded.migrate.checks.probe import Prober

#: The four-letter words to probe. All are read-only and cheap.
_WORDS = ("conf", "cons", "envi", "mntr", "ruok", "stat", "wchs")
#: Requests that open and close a session. The close fails if the server requires a login.
_HANDSHAKE = frame(ConnectRequest(0, 0, 1, 0, bytes(16), False).encode())
_OPEN_AND_CLOSE = _HANDSHAKE + frame(INT.pack(1) + INT.pack(Op.CLOSE_SESSION))
#: The size of the handshake's response frame, and whether each error code in the next reply means "login required".
_CONNECT_REPLY_BYTES, _REQUIRES_LOGIN = 41, {INT.pack(0): False, INT.pack(ErrorCode.SESSION_CLOSED_REQUIRE_AUTH): True}


@dataclass(slots=True)
class Behaviour:
    """How a ZooKeeper server was observed to treat a client without credentials. None means unknown."""

    requires_login: bool | None = None
    requires_certificate: bool | None = None
    skips_acls: bool | None = None
    #: Whether the server answered, by request size in bytes and by four-letter word.
    sizes: dict[int, bool] = field(default_factory=dict)
    words: dict[str, bool] = field(default_factory=dict)


async def probe_behaviour(prober: Prober, address: str, is_tls: bool, config: Config) -> Behaviour:
    """Probe a client port for its allowed four-letter words and request sizes.

    A TLS port is also probed for a required certificate or login. For a plain port, reading its tree shows that.
    """
    send, seen = partial(prober.query, address=address, is_tls=is_tls), Behaviour()
    if is_tls and (reply := await send(b"srvr")) is not None:
        seen.requires_certificate = not reply
        if not reply:
            return seen
        seen.requires_login = _REQUIRES_LOGIN.get(
            (await send(_OPEN_AND_CLOSE) or b"")[_CONNECT_REPLY_BYTES:][-INT.size :]
        )
    for word in _WORDS:
        if reply := await send(word.encode()):
            seen.words[word] = b"not in the whitelist" not in reply
    for size in (config.limits.frame_bytes, config.limits.frame_bytes + 1):
        reply = await send(_unknown_session(size))
        # A server in an election answers nothing, so require two refusals with a small request answered in between.
        if reply == b"":
            reply = await send(_unknown_session(size)) if await send(_unknown_session(0)) else None
        if reply is not None:
            seen.sizes[size] = bool(reply)
    return seen


def _unknown_session(size: int) -> bytes:
    """Return a connect request for a nonexistent session, padded to `size`. Servers answer unless it is too large.

    The id is random because ZooKeeper closes other connections with the same id, and all members may probe at once.
    """
    return frame(ConnectRequest(0, 0, 1, 1 + secrets.randbits(31), bytes(16), False).encode().ljust(size, b"\0"))


def mismatches(behaviours: Mapping[str, Behaviour], config: Config) -> Iterator[Problem | str]:
    """Yield a problem or a note for each way that the servers' behaviour differs from `config`, naming the servers."""
    servers: dict[tuple[Check | None, str], list[str]] = {}
    for server, seen in sorted(behaviours.items()):
        for found in (*_access_mismatches(seen, config), *_request_mismatches(seen, config)):
            servers.setdefault(found, []).append(server)
    for (check, text), names in servers.items():
        text = f"ZooKeeper ({', '.join(names)}) {text}"
        advice = "on every member, and write ZooKeeper's flags into the java.env beside migrate.zoo_cfg"
        yield Problem(check, f"{text} {advice}") if check else text


def _access_mismatches(seen: Behaviour, config: Config) -> Iterator[tuple[Check, str]]:
    auth, tls = config.auth, config.client.tls
    requires_login = bool(auth.require) and IP.text not in auth.require
    requires_certificate = tls is None or tls.auth_mode == "need"
    for check, what, theirs, ours, key in (
        (Check.LOGINS, "require a login", seen.requires_login, requires_login, "auth.require"),
        (Check.LOGINS, "skip ACLs", seen.skips_acls, auth.skip_acl, "auth.skip_acl"),
        (Check.TLS, "require a certificate", seen.requires_certificate, requires_certificate, "client.tls.client_auth"),
    ):
        if theirs is not None and theirs != ours:
            yield check, f"was seen {'to' if theirs else 'not to'} {what}, unlike this member: change {key}"


def _request_mismatches(seen: Behaviour, config: Config) -> Iterator[tuple[Check | None, str]]:
    """Yield (failed check, message) where ZooKeeper, as `seen`, allows other request sizes or four-letter words.

    The check is None if the difference is harmless. A member may accept larger requests than ZooKeeper unless
    `limits.frame_bytes` has its default. If ZooKeeper allows all words, missing ones pass: they may be unused.
    """
    size, allowed = config.limits.frame_bytes, config.words.allow
    if seen.sizes.get(size + 1) and size < MAX_CLUSTER_COMMAND_BYTES - config.limits.identity_bytes_per_connection:
        yield Check.MAX_BUFFER, f"takes requests above {size} bytes (jute.maxbuffer): raise limits.frame_bytes"
    if size == MAX_BUFFER_BYTES and seen.sizes.get(size) is False:
        yield Check.MAX_BUFFER, f"refuses requests of {size} bytes (jute.maxbuffer): lower limits.frame_bytes"
    differing = [word for word, answers in seen.words.items() if answers != (word in allowed or EVERY_WORD in allowed)]
    if (lost := [word for word in differing if seen.words[word]]) and not all(seen.words.values()):
        yield Check.SETTINGS, f"answers {', '.join(lost)}, unlike this member: change words.allow"
    if gained := [word for word in differing if word not in lost]:
        yield None, f"refuses {', '.join(gained)}, which this member answers (words.allow)"
