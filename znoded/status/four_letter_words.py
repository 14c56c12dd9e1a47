"""ZooKeeper's four-letter words: monitoring commands such as `ruok` on the client port.

The output matches ZooKeeper 3.9.5 line by line, since tools parse it with regular expressions.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from datetime import UTC, datetime

from znoded.common.addresses import Address
from znoded.common.metrics.metric import monitor_values
from znoded.common.word_client import IDENTITY_REQUEST, MEMBERS_REQUEST
from znoded.common.word_traits import WORDS
from znoded.config.values import EVERY_WORD
from znoded.jute.op_traits import OPS
from znoded.net.reactor.interface import wall_ms
from znoded.status import reports
from znoded.status.directory import Directory
from znoded.status.process import environment
from znoded.status.reports import long_hex
from znoded.status.server_status import READ_ONLY, ServerStatus
from znoded.status.server_view import ConnectionView

TRACE_MASK_BYTES = 8
#: The longest argument that any word reads.
MAX_ARGUMENT_BYTES = 32
#: The bytes that telnet sends when it is interrupted.
TELNET_CLOSE = b"\xff\xf4\xff\xfd"
#: ZooKeeper's default. The mask has no effect here; it is kept for tools that set it and read it back.
DEFAULT_TRACE_MASK = 306
ALWAYS_ANSWERED = frozenset((TELNET_CLOSE, *(name.encode() for name, word in WORDS.items() if word.always_answers)))
WITHOUT_QUORUM = frozenset(name.encode() for name, word in WORDS.items() if word.without_quorum)

#: The name of each op in the output of `cons`.
OP_NAMES: Mapping[int, str] = {op: name for op, (name, _) in OPS.items() if name}


class Words:
    """Answers four-letter words for one server. `allow` holds the words that are answered, or `*` for all.

    `srvr` is always allowed, as in ZooKeeper: `zkServer.sh status` needs it.
    """

    def __init__(
        self,
        server: ServerStatus,
        allow: Collection[str],
        refresh: Callable[[bytes, Callable[[], None]], None] = lambda _word, then: then(),
    ) -> None:
        self.server = server
        self.trace_mask = DEFAULT_TRACE_MASK
        #: `refresh(word, callback)` fetches a word's data from the workers, if any, and then calls the callback.
        self.refresh = refresh
        self.directory: Directory | None = None
        self.allow(allow)
        self._output_of: dict[bytes, Callable[[], str]] = {
            b"ruok": lambda: "imok",
            b"isro": self._isro,
            b"envi": self._envi,
            b"gtmk": self._gtmk,
            TELNET_CLOSE: lambda: "",
            b"conf": self._conf,
            b"cons": self._cons,
            b"crst": self._crst,
            b"dirs": self._dirs,
            b"dump": self._dump,
            b"hash": lambda: "",  # no digests of the tree are kept
            b"mntr": self._mntr,
            b"srst": self._srst,
            b"srvr": self._srvr,
            b"stat": self._stat,
            b"wchc": self._wchc,
            b"wchp": self._wchp,
            b"wchs": self._wchs,
        }
        self._known = {TELNET_CLOSE, *map(str.encode, WORDS)}

    def allow(self, words: Collection[str]) -> None:
        """Replace the set of allowed words. `srvr` is always included."""
        self._allowed = frozenset(word.encode() for word in (*words, "srvr"))

    def is_word(self, first_bytes: bytes) -> bool:
        """Return whether a connection's first four bytes are a known word rather than a frame length."""
        return first_bytes in self._known

    def ask(self, word: bytes, argument: bytes, then: Callable[[bytes], None]) -> None:
        """Answer a four-letter word, or the CLI's request for the cluster's addresses, by calling `then`."""
        if self.directory and (request := word + argument) in (IDENTITY_REQUEST, MEMBERS_REQUEST):
            # `conf` lists members too
            self.directory.answer(request == MEMBERS_REQUEST and self.is_allowed(b"conf"), then)
        else:
            self.refresh(word if self.is_allowed(word) else b"", lambda: then(self.answer(word, argument)))

    def answer(self, word: bytes, argument: bytes) -> bytes:
        """Return the response to a known word, or ZooKeeper's refusal if the word is not allowed.

        `argument` holds the bytes received after the word so far.
        """
        if word != TELNET_CLOSE and not self.is_allowed(word):
            return word + b" is not executed because it is not in the whitelist.\n"
        return self.render(word, argument)

    def is_allowed(self, word: bytes) -> bool:
        return word in self._allowed or EVERY_WORD.encode() in self._allowed

    def has_answer(self, word: bytes) -> bool:
        """Return whether the server's state lets it answer `word`: it must be serving, and some words need a quorum."""
        return self.server.serving if word in WITHOUT_QUORUM else reports.serves_requests(self.server)

    def render(self, word: bytes, argument: bytes = b"") -> bytes:
        """Return the output of a known word, without checking that the word is allowed."""
        if word in ALWAYS_ANSWERED or self.has_answer(word):
            text = self._stmk(argument) if word == b"stmk" else self._output_of[word]()
        else:
            text = f"{reports.NOT_SERVING}\n"
        return text.encode(errors="surrogateescape")

    # ---- the server

    def _isro(self) -> str:
        if not self.server.serving or self.server.backend.is_syncing:
            return "null"
        return "ro" if self.server.mode == READ_ONLY else "rw"

    def _srvr(self) -> str:
        return _lines(reports.server_summary(self.server), ": ")

    def _stat(self) -> str:
        version, _, counts = self._srvr().partition("\n")
        clients = "".join(f"{_connection_line(connection)})\n" for connection in self.server.clients.connections())
        return f"{version}\nClients:\n{clients}\n{counts}"

    def _mntr(self) -> str:
        return "".join(f"zk_{key}\t{value}\n" for key, value in monitor_values(self.server.metrics()).items())

    def _conf(self) -> str:
        members = reports.membership(self.server)
        return _lines(reports.configuration(self.server), "=") + (f"membership: \n{members}\n" if members else "")

    def _envi(self) -> str:
        admin = {"znoded.admin": self.server.admin_url} if self.server.admin_url else {}
        return "Environment:\n" + _lines(environment() | admin, "=")

    def _dirs(self) -> str:
        return _lines(reports.directory_sizes(self.server), ": ")

    def _srst(self) -> str:
        self.server.clients.reset_stats()
        return "Server stats reset.\n"

    def _gtmk(self) -> str:
        return str(self.trace_mask)

    def _stmk(self, argument: bytes) -> str:
        if len(argument) < TRACE_MASK_BYTES:
            return ""  # like ZooKeeper, do not wait for the rest of the argument
        self.trace_mask = int.from_bytes(argument[:TRACE_MASK_BYTES], "big", signed=True)
        return self._gtmk()

    # ---- connections and sessions

    def _cons(self) -> str:
        boot_ms = wall_ms() - self.server.state.monotonic_ms()
        connections = self.server.clients.connections()
        return "".join(f"{_connection_line(each)}{_session_part(each, boot_ms)})\n" for each in connections) + "\n"

    def _crst(self) -> str:
        self.server.clients.reset_connection_stats()
        return "Connection stats reset.\n"

    def _dump(self) -> str:
        server = self.server
        boot_ms = wall_ms() - server.state.monotonic_ms()
        sessions = server.state.sessions.expiry_buckets()
        deadline_of = {session_id: deadline_ms for deadline_ms, ids in sessions.items() for session_id in ids}
        connections: dict[int, list[str]] = {}
        for connection in server.clients.connections():
            without_session_ms = connection.accepted_ms + server.config.limits.handshake_timeout_ms
            deadline_ms = deadline_of.get(connection.session_id, without_session_ms)
            line = f"ip: {_address(connection)} sessionId: {long_hex(connection.session_id)}"
            connections.setdefault(deadline_ms, []).append(line)
        ephemerals = [
            (long_hex(session_id), filter(server.is_public, paths)) for session_id, paths in server.ephemerals()
        ]
        return "".join(
            (
                "SessionTracker dump:\n",
                *_expiry_sets(
                    "Session", {ms: [long_hex(each) for each in ids] for ms, ids in sessions.items()}, boot_ms
                ),
                "ephemeral nodes dump:\n",
                f"Sessions with Ephemerals ({len(ephemerals)}):\n",
                *(f"{session}:\n{_indented(paths)}" for session, paths in ephemerals),
                "Connections dump:\n",
                *_expiry_sets("Connections", connections, boot_ms),
            )
        )

    # ---- watches

    def _wchs(self) -> str:
        watches = self.server.clients.watches
        watchers = sum(1 for _ in watches.data_paths_by_watcher())
        paths = watches.data_path_count
        return f"{watchers} connections watching {paths} paths\nTotal watches:{watches.data_count}\n"

    def _wchc(self) -> str:
        all_watched = self.server.clients.watches.data_paths_by_watcher()
        by_watcher = ((watcher, filter(self.server.is_public, paths)) for watcher, paths in all_watched)
        return "".join(f"{long_hex(watcher.session_id)}\n{_indented(paths)}" for watcher, paths in by_watcher) + "\n"

    def _wchp(self) -> str:
        by_path = self.server.clients.watches.data_watchers_by_path()
        lines = (
            f"{_text(path)}\n" + "".join(f"\t{long_hex(watcher.session_id)}\n" for watcher in watchers)
            for path, watchers in by_path
            if self.server.is_public(path)
        )
        return "".join(lines) + "\n"


# ---- formatting


def _lines(values: Mapping[str, object], separator: str) -> str:
    return "".join(f"{key}{separator}{value}\n" for key, value in values.items())


def _text(path: bytes) -> str:
    return path.decode(errors="surrogateescape")


def _indented(paths: Iterable[bytes]) -> str:
    return "".join(f"\t{_text(path)}\n" for path in paths)


def _address(connection: ConnectionView) -> str:
    return f"/{Address(connection.host, connection.port)}"


def _connection_line(connection: ConnectionView) -> str:
    """Format a connection for `stat` and `cons`, without the final ")".

    The number in square brackets is the sum of 1 if the server is reading, and 4 if output is queued.
    """
    interest = 1 * connection.is_reading + 4 * connection.is_blocked
    queued = len(connection.pending or ())
    received, sent = connection.stats.packets_received, connection.stats.packets_sent
    return f" {_address(connection)}[{interest}](queued={queued},recved={received},sent={sent}"


def _session_part(connection: ConnectionView, boot_ms: int) -> str:
    """Format a connection's session fields for `cons`. Adding `boot_ms` converts monotonic time to Unix time."""
    if not connection.session_id:
        return ""
    parts = {
        "sid": long_hex(connection.session_id),
        "lop": OP_NAMES.get(connection.last_op, "NA"),
        "est": boot_ms + connection.accepted_ms,
        "to": connection.timeout_ms,
        "lcxid": long_hex(connection.last_xid),
        "lzxid": long_hex(connection.last_zxid),
        "lresp": connection.live.contact_ms if connection.live else 0,
        "llat": int(connection.stats.latency_last_ms),
        "minlat": int(connection.stats.latency_min_ms),
        "avglat": int(connection.stats.latency_avg_ms),
        "maxlat": int(connection.stats.latency_max_ms),
    }
    return "".join(f",{key}={value}" for key, value in parts.items())


def _expiry_sets(title: str, sets: Mapping[int, list[str]], boot_ms: int) -> Iterator[str]:
    """Yield the lines of `dump` that group items by deadline. Adding `boot_ms` converts a key to Unix time."""
    yield f"{title} Sets ({len(sets)})/({sum(map(len, sets.values()))}):\n"
    for deadline_ms in sorted(sets):
        members = sets[deadline_ms]
        ends = datetime.fromtimestamp((boot_ms + deadline_ms) / 1000, UTC)
        yield f"{len(members)} expire at {ends:%a %b %d %H:%M:%S UTC %Y}:\n"
        yield from (f"\t{member}\n" for member in members)
