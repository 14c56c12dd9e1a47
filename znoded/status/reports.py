"""The data of the four-letter words `srvr`, `conf` and `dirs`, which the admin commands also return as JSON."""

from __future__ import annotations

from znoded.status.process import version_text
from znoded.status.server_status import READ_ONLY, ServerStatus

NOT_SERVING = "This ZooKeeper instance is not currently serving requests"
NO_SERVER_ID = -1
STANDALONE_SERVER_ID = 0

Values = dict[str, int | str]


def serves_requests(server: ServerStatus) -> bool:
    """Return whether the server is serving in ZooKeeper's sense: synced with a leader, or in enabled read-only mode."""
    if not server.serving or server.backend.is_syncing:
        return False
    return server.config.words.read_only_mode if server.mode == READ_ONLY else server.has_leader


def server_summary(server: ServerStatus) -> Values:
    """Return the keys and values that `srvr` prints."""
    stats = server.clients.stats
    values: Values = {
        "Zookeeper version": version_text(),
        "Latency min/avg/max": (
            f"{int(stats.latency_min_ms)}/{round(stats.latency_avg_ms, 4)}/{int(stats.latency_max_ms)}"
        ),
        "Received": stats.packets_received,
        "Sent": stats.packets_sent,
        "Connections": server.clients.connection_count,
        "Outstanding": server.backend.outstanding,
        "Zxid": long_hex(server.zxid),
        "Mode": server.mode,
        "Node count": server.node_count,
    }
    if server.backend.proposal_sizes is not None:
        values["Proposal sizes last/min/max"] = "{}/{}/{}".format(*server.backend.proposal_sizes)
    return values


def configuration(server: ServerStatus) -> Values:
    """Return the keys and values that `conf` prints before the membership."""
    config, ensemble = server.config, server.backend.ensemble()
    state_path, log_path = server.backend.directories
    state_bytes, log_bytes = server.backend.directory_bytes()
    values: Values = {
        "clientPort": server.client_port,
        "secureClientPort": server.secure_client_port,
        "dataDir": state_path,
        "dataDirSize": state_bytes,
        "dataLogDir": log_path,
        "dataLogSize": log_bytes,
        "tickTime": config.tick_ms,
        "maxClientCnxns": config.limits.connections_per_address,
        "minSessionTimeout": config.session_timeout_min_ms,
        "maxSessionTimeout": config.session_timeout_max_ms,
        "clientPortListenBacklog": -1,
        "serverId": STANDALONE_SERVER_ID if ensemble is None else config.member,
    }
    if server.backend.is_proxy:
        values |= {"serverId": NO_SERVER_ID, "peerType": 1, "proxy": "true"}
    if ensemble is not None and ensemble.own is not None:
        # initLimit and syncLimit both map to the election timeout: how long a member waits for a silent leader.
        election_ticks = -(-config.cluster.election_ms // config.tick_ms)
        values |= {
            "initLimit": election_ticks,
            "syncLimit": election_ticks,
            "electionAlg": 3,
            "electionPort": ensemble.own.election_port,
            "quorumPort": ensemble.own.peer_port,
            "peerType": 0 if ensemble.own.is_voter else 1,
        }
    return values


def membership(server: ServerStatus) -> str:
    """Return the `server.N` lines at the end of `conf`; empty for a standalone or removed member."""
    ensemble = server.backend.ensemble()
    return "" if ensemble is None or ensemble.own is None else ensemble.text


def directory_sizes(server: ServerStatus) -> Values:
    """Return the sizes of the data and log directories, as `dirs` prints them."""
    state_bytes, log_bytes = server.backend.directory_bytes()
    return {"datadir_size": state_bytes, "logdir_size": log_bytes}


def long_hex(number: int) -> str:
    """Format a long in hex as Java does, with negative numbers in 64-bit two's complement."""
    return f"0x{number & 0xFFFF_FFFF_FFFF_FFFF:x}"
