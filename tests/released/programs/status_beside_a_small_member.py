# Release: 0.5.0
# Needs: ports
"""A rolling restart goes on when `status` and `members` succeed, also beside a member with little memory."""

import json
import os
import subprocess
from pathlib import Path

from kazoo.client import KazooClient

addresses = [f"127.0.0.1:{port}" for port in os.environ["FREE_PORTS"].split()]
clients, admins, peers = addresses[:3], addresses[3:6], addresses[6:]
members = "".join(f'cluster.members.{n + 1} = {{peer = "{peers[n]}", client = "{clients[n]}"}}\n' for n in range(3))
del os.environ["ZNODED_HOSTS"]
os.environ["ZNODED_ADMIN"] = f"http://{admins[0]}"


def start(n, settings=""):
    Path(f"{n}.toml").write_text(f'member = {n + 1}\ndata_dir = "data-{n}"\n{members}{settings}')
    return subprocess.Popen(["znoded", "serve", "--config", f"{n}.toml", "--client", clients[n], "--admin", admins[n]])


servers = [start(n) for n in range(3)]
client = KazooClient(clients[0], timeout=40, connection_retry={"max_tries": -1, "max_delay": 0.5})
client.start(timeout=120)
for _ in range(4):
    client.retry(client.create, "/large-", bytes(500_000), sequence=True)
client.stop()
servers[2].terminate()
servers[2].wait()
servers[2] = start(2, "limits.memory_bytes = 16777216\n")
while True:
    done = subprocess.run(["znoded", "status", "--json"], stdout=subprocess.PIPE)
    report = json.loads(done.stdout or "{}")
    rows = report.get("members", [])
    # A release that judges fitness takes some seconds for it.
    if report.get("leader") and not any(row["problem"] for row in rows) and rows[2].get("unfit", True):
        break
assert done.returncode == 0, report
while subprocess.run(["znoded", "members"]).returncode:
    assert all(server.poll() is None for server in servers)
