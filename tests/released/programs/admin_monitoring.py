# Release: 0.5.0
# Needs: server
"""The probes, metrics and admin routes that monitoring reads."""

import json
import os
import re
from urllib.request import urlopen

from kazoo.client import KazooClient


def get(route):
    with urlopen(os.environ["ZNODED_ADMIN"] + route) as response:
        assert response.status == 200
        return response.read().decode()


def metrics():
    return {name: float(value) for name, value in re.findall(r"^znoded_(\w+) (\S+)$", get("/metrics"), re.MULTILINE)}


client = KazooClient(os.environ["ZNODED_HOSTS"], timeout=120)
client.start(timeout=120)
client.create("/monitored/a", b"y", makepath=True, ephemeral=True)
client.exists("/monitored", watch=lambda _: None)
get("/healthz")
get("/readyz")
values = metrics()
for name in "serving", "znode_count", "ephemerals_count", "watch_count", "global_sessions", "keyspace_bytes":
    assert values[name] >= 1, name
assert "zk_server_state\tstandalone" in client.command(b"mntr")
assert json.loads(get("/commands/ruok"))["error"] is None
assert json.loads(get("/alarms"))["alarms"] == []
assert json.loads(get("/znode?path=/monitored/a"))["value_base64"] == "eQ=="
assert json.loads(get("/znode/children?path=/monitored"))["children"] == ["a"]
client.stop()
