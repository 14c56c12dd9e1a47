"""Answers of `GET /cluster` and of ZooKeeper's words, in which all values differ."""

DOWN = {"connected": False, "lag_entries": None, "state": "failed", "error": "<silent>", "has_metrics": False}
LEARNER = {"role": "learner", "phase": "learner"}


def member(number, leader, has_metrics=True, metrics=(), **changes):
    """Return a row that serves both in `members` and in `servers`."""
    keys = "zxid num_alive_connections watch_count znode_count global_sessions ephemerals_count stale_sessions_expired"
    counts = {key: 100 * index + number for index, key in enumerate(keys.split(), 1)}
    client = f"127.0.0.1:{2180 + number}"
    return {
        "number": number,
        "member": number,
        "name": f"member {number}",
        "leads": number == leader,
        "role": "voter",
        "phase": "voter",
        "connected": True,
        "blocks": "",
        "lag_entries": 10 + number,
        "peer": f"127.0.0.1:{2880 + number}",
        "client": client,
        "release": f"0.9.{number}",
        "client_addresses": [client],
        "client_addresses_take_tls": True,
        "secure_client_addresses": [],
        "admin_url": "",
        "incarnation": "",
        "zone": "",
        "priority": 100,
        "unfit": "",
        "state": "ok",
        "error": None,
        "metrics": counts | dict(metrics) if has_metrics else {},
        **changes,
    }


def cluster(size=3, leader=2, **changes):
    """Return member 1's answer. `m3={...}` changes member 3."""
    listed = [member(number, leader, **changes.get(f"m{number}", {})) for number in range(1, size + 1)]
    return {"member": 1, "leader": leader, "term": 47, "members": listed, "servers": listed}


def zookeeper(mode, zxid=5, **metrics):
    srvr = f"Zookeeper version: 3.9.3-abc\nLatency min/avg/max: 1/2.5/9\nConnections: 14\nZxid: {zxid:#x}\n"
    mntr = "".join(f"zk_{key}\t{value}\n" for key, value in metrics.items())
    return {"srvr": f"{srvr}Mode: {mode}\nNode count: 77\n", "mntr": mntr}
