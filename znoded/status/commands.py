"""The read-only commands of ZooKeeper's admin server, with the keys and types of ZooKeeper 3.9.5."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from znoded.common.addresses import Address
from znoded.common.metrics.metric import monitor_values
from znoded.common.word_traits import WORDS, Word
from znoded.net.reactor.interface import wall_ms
from znoded.status import reports
from znoded.status.four_letter_words import OP_NAMES, Words
from znoded.status.process import environment, version_text
from znoded.status.server_status import READ_ONLY, ServerStatus
from znoded.status.server_view import ConnectionView, Peer

Answer = dict[str, object]
#: ZooKeeper's value for a size that it has not measured.
NO_SIZES = (-1, -1, -1)


@dataclass(frozen=True, slots=True)
class Command:
    """One admin command, served at `/commands/NAME` under each of `names`. The first is its primary name.

    `word` is the equivalent four-letter word, and `has_lines` adds that word's output to the response. A command that
    shows znode paths ignores ACLs, so it is served only if the configuration allows `word`.
    """

    names: tuple[str, ...]
    answer: Callable[[Words], Answer]
    word: str = ""
    needs_server: bool = True
    has_lines: bool = False

    @property
    def traits(self) -> Word:
        """The traits of the equivalent four-letter word; none are set if there is no such word."""
        return WORDS[self.word] if self.word else Word()

    def is_allowed(self, words: Words) -> bool:
        """Return True, unless the command reveals znode paths and its equivalent four-letter word is disabled."""
        return not self.traits.shows_paths or words.is_allowed(self.word.encode())

    def run(self, words: Words) -> Answer:
        """Return the JSON response. If the command needs a quorum and has none, it has `error` and any known data."""
        server = words.server
        answer: Answer = {"error": None}
        if self.needs_server and not reports.serves_requests(server):
            answer["error"] = reports.NOT_SERVING
        if not self.needs_server or words.has_answer(self.word.encode()):
            answer |= self.answer(words)
        if self.has_lines:
            answer["lines"] = [line for line in _text(words.render(self.word.encode())).split("\n") if line]
        return answer


# ---- the server


def _configuration(words: Words) -> Answer:
    values = reports.configuration(words.server)
    lines = dict(line.split("=", 1) for line in reports.membership(words.server).splitlines() if "=" in line)
    return {
        "client_port": values["clientPort"],
        "data_dir": values["dataDir"],
        "data_log_dir": values["dataLogDir"],
        "tick_time": values["tickTime"],
        "max_client_cnxns": values["maxClientCnxns"],
        "min_session_timeout": values["minSessionTimeout"],
        "max_session_timeout": values["maxSessionTimeout"],
        "server_id": values["serverId"],
        "client_port_listen_backlog": values["clientPortListenBacklog"],
        **values,
        **{key: int(text) if text.isdecimal() else text for key, text in lines.items()},
    }


def _initial_configuration(words: Words) -> Answer:
    """Return the output of `conf`, not the config file, which may hold passwords. As in ZooKeeper, standalone only."""
    is_standalone = words.server.backend.ensemble() is None and not words.server.backend.is_proxy
    return {"initial_configuration": _text(words.render(b"conf")) if is_standalone else None}


def _server_stats(server: ServerStatus) -> Answer:
    stats = server.clients.stats
    metrics = monitor_values(server.metrics())
    state_bytes, log_bytes = server.backend.directory_bytes()
    answer: Answer = {
        "version": version_text(),
        "read_only": server.mode == READ_ONLY,
        "server_stats": {
            "packets_sent": stats.packets_sent,
            "packets_received": stats.packets_received,
            "fsync_threshold_exceed_count": metrics.get("fsync_threshold_exceed_count", 0),
            "client_response_stats": _sizes(NO_SIZES),
            "data_dir_size": state_bytes,
            "log_dir_size": log_bytes,
            "provider_null": False,
            "last_processed_zxid": server.zxid,
            "outstanding_requests": server.backend.outstanding,
            "server_state": server.mode,
            "avg_latency": round(stats.latency_avg_ms, 4),
            "max_latency": int(stats.latency_max_ms),
            "min_latency": int(stats.latency_min_ms),
            "num_alive_client_connections": server.clients.connection_count,
            "auth_failed_count": metrics.get("auth_failed_count", 0),
            "non_mtlsremote_conn_count": 0,
            "non_mtlslocal_conn_count": 0,
            "uptime": server.uptime_ms,
        },
        "client_response": _sizes(NO_SIZES),
        "node_count": server.node_count,
    }
    if server.backend.proposal_sizes is not None:
        answer["proposal_stats"] = _sizes(server.backend.proposal_sizes)
    return answer


def _sizes(sizes: tuple[int, int, int]) -> Answer:
    return dict(zip(("last_buffer_size", "min_buffer_size", "max_buffer_size"), sizes, strict=True))


def _last_snapshot(words: Words) -> Answer:
    zxid, time_s = words.server.backend.last_checkpoint or (-1, -1)
    return {"zxid": reports.long_hex(zxid).removeprefix("0x"), "timestamp": time_s}


# ---- connections, sessions and watches


def _connections(server: ServerStatus, describe: Callable[[ConnectionView], Answer]) -> Answer:
    connections = server.clients.connections()
    return {
        "connections": [describe(each) for each in connections if not server.clients.is_secure(each)],
        "secure_connections": [describe(each) for each in connections if server.clients.is_secure(each)],
    }


def _brief(connection: ConnectionView) -> Answer:
    return {
        "remote_socket_address": str(Address(connection.host, connection.port)),
        "interest_ops": 1 * connection.is_reading + 4 * connection.is_blocked,
        "outstanding_requests": len(connection.pending or ()),
        "packets_received": connection.stats.packets_received,
        "packets_sent": connection.stats.packets_sent,
    }


def _detailed_connections(words: Words) -> Answer:
    boot_ms = wall_ms() - words.server.state.monotonic_ms()

    def describe(connection: ConnectionView) -> Answer:
        live, stats = connection.live, connection.stats
        return {
            **_brief(connection),
            "session_id": connection.session_id,
            "last_operation": OP_NAMES.get(connection.last_op, "NA"),
            "established": boot_ms + connection.accepted_ms,
            "session_timeout": connection.timeout_ms,
            "last_cxid": connection.last_xid,
            "last_zxid": connection.last_zxid,
            "last_response_time": live.contact_ms if live else 0,
            "last_latency": int(stats.latency_last_ms),
            "min_latency": int(stats.latency_min_ms),
            "avg_latency": int(stats.latency_avg_ms),
            "max_latency": int(stats.latency_max_ms),
        }

    return _connections(words.server, describe)


def _dump(words: Words) -> Answer:
    server = words.server
    return {
        "expiry_time_to_session_ids": {
            str(ms): ids for ms, ids in sorted(server.state.sessions.expiry_buckets().items())
        },
        "session_id_to_ephemeral_paths": {
            str(owner): _public_paths(words, paths) for owner, paths in server.ephemerals()
        },
    }


def _watch_summary(words: Words) -> Answer:
    watches = words.server.clients.watches
    return {
        "num_connections": sum(1 for _ in watches.data_paths_by_watcher()),
        "num_paths": watches.data_path_count,
        "num_total_watches": watches.data_count,
    }


def _watches(words: Words) -> Answer:
    by_watcher = words.server.clients.watches.data_paths_by_watcher()
    return {
        "session_id_to_watched_paths": {str(each.session_id): _public_paths(words, paths) for each, paths in by_watcher}
    }


def _public_paths(words: Words, paths: Iterable[bytes]) -> list[str]:
    return [_text(path) for path in paths if words.server.is_public(path)]


def _watches_by_path(words: Words) -> Answer:
    by_path = (pair for pair in words.server.clients.watches.data_watchers_by_path() if words.server.is_public(pair[0]))
    return {"path_to_session_ids": {_text(path): [each.session_id for each in watchers] for path, watchers in by_path}}


def _text(data: bytes) -> str:
    return data.decode(errors="replace")


# ---- the ensemble


def _leader(words: Words) -> Answer:
    ensemble = words.server.backend.ensemble()
    if ensemble is None and not words.server.backend.is_proxy:
        return {"error": "server is not initialized"}  # what a standalone ZooKeeper says
    leader, own = (ensemble.leader, ensemble.own) if ensemble else (None, None)
    return {
        "is_leader": leader is not None and leader == own,
        "leader_id": leader.number if leader else -1,
        "leader_ip": leader.host if leader else "",
    }


def _voting_view(words: Words) -> Answer:
    ensemble = words.server.backend.ensemble()
    return {
        "current_config": {
            str(peer.number): {
                "server_addresses": [str(Address(peer.host, peer.peer_port))],
                "election_addresses": [str(Address(peer.host, peer.election_port))],
                "client_address": peer.client,
                "learner_type": "participant",
            }
            for peer in (ensemble.peers if ensemble else ())
            if peer.is_voter
        }
    }


def _observers(words: Words) -> Answer:
    ensemble = words.server.backend.ensemble()
    synced = [peer for peer in (ensemble.peers if ensemble else ()) if peer.is_synced and not peer.is_voter]
    return {
        "synced_observers": len(synced),
        "observers": [
            {"remote_socket_address": str(Address(peer.host, peer.peer_port)), "sid": peer.number} for peer in synced
        ],
    }


def _zab_state(words: Words) -> Answer:
    server = words.server
    ensemble = server.backend.ensemble() if server.serving and server.has_leader else None
    if ensemble is None or ensemble.own is None:
        return {"voting": False, "zabstate": ""}
    own = ensemble.own
    return {
        "myid": own.number,
        "is_leader": ensemble.leader == own,
        "quorum_address": _addresses(own, own.peer_port),
        "election_address": _addresses(own, own.election_port),
        "client_address": own.client,
        "voting": own.is_voter,
        "last_zxid": reports.long_hex(server.zxid),
        "zab_epoch": server.zxid >> 32,
        "zab_counter": server.zxid & 0xFFFF_FFFF,
        "zabstate": "synchronization" if server.backend.is_syncing else "broadcast",
    }


def _addresses(peer: Peer, port: int) -> Answer:
    """Return a peer's address in ZooKeeper's multi-address JSON format. A znoded member has only one address."""
    address = str(Address(peer.host, port))
    return {
        "empty": False,
        "all_addresses": [address],
        "wildcard_addresses": [f"0.0.0.0:{port}"],
        "all_ports": [port],
        "all_host_strings": [peer.host],
        "reachable_address": address,
        "all_reachable_addresses": [address],
        "all_reachable_addresses_or_all": [address],
        "reachable_or_one": address,
        "one": address,
    }


COMMANDS = (
    Command(("configuration", "conf", "config"), _configuration, "conf"),
    Command(("connections", "cons"), _detailed_connections, "cons", has_lines=True),
    Command(("dirs",), lambda words: dict(reports.directory_sizes(words.server)), "dirs"),
    Command(("dump",), _dump, "dump"),
    Command(("environment", "env", "envi"), lambda _words: dict(environment()), needs_server=False),
    Command(("get_trace_mask", "gtmk"), lambda words: {"tracemask": words.trace_mask}, needs_server=False),
    Command(("hash",), lambda _words: {"digests": []}),
    Command(("initial_configuration", "icfg"), _initial_configuration),
    Command(
        ("is_read_only", "isro"), lambda words: {"read_only": words.server.mode == READ_ONLY}, "isro", has_lines=True
    ),
    Command(("last_snapshot", "lsnp"), _last_snapshot),
    Command(("leader", "lead"), _leader),
    Command(("monitor", "mntr"), lambda words: dict(monitor_values(words.server.metrics())), "mntr"),
    Command(("observers", "obsr"), _observers),
    Command(("ruok",), lambda _words: {}, "ruok", has_lines=True),
    Command(
        ("server_stats", "srvr"),
        lambda words: {**_server_stats(words.server), **reports.server_summary(words.server)},
        "srvr",
    ),
    Command(
        ("stats", "stat"),
        lambda words: {**_server_stats(words.server), **_connections(words.server, _brief)},
        "stat",
        has_lines=True,
    ),
    Command(("system_properties", "sysp"), lambda _words: dict(environment()), needs_server=False),
    Command(("voting_view",), _voting_view),
    Command(("watch_summary", "wchs"), _watch_summary, "wchs", has_lines=True),
    Command(("watches", "wchc"), _watches, "wchc"),
    Command(("watches_by_path", "wchp"), _watches_by_path, "wchp"),
    Command(("zabstate",), _zab_state, needs_server=False),
)
BY_NAME = {name: command for command in COMMANDS for name in command.names}
