# Page: operate/resizing.md
"""A server that has had only health probes grows to three members. A client that waits for a znode gets it."""

import os
import subprocess
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from urllib.request import urlopen

from kazoo.client import KazooClient

from znoded.testing import Server


def is_ready(admin_url):
    with suppress(OSError), urlopen(admin_url + "/readyz"):
        return True
    return False


def connect(hosts):
    client = KazooClient(hosts, timeout=120, connection_retry={"max_tries": -1, "max_delay": 0.5})
    client.start(timeout=120)
    return client


def grow(server, stack):
    """Start three members, the first with the data and the ports of the stopped server."""
    free = (f"127.0.0.1:{port}" for port in os.environ["FREE_PORTS"].split())
    clients = {1: server.hosts, 2: next(free), 3: next(free)}
    shared = "limits.session_timeout_max_ms = 120000\ncluster.election_ms = 3000\n"
    for number, address in clients.items():
        shared += f'cluster.members.{number} = {{ peer = "{next(free)}", client = "{address}" }}\n'
    for number, address in clients.items():
        Path(f"{number}.toml").write_text(f"member = {number}\n{shared}")
        data = server.data_dir if number == 1 else f"data-{number}"
        admin = server.admin_url.removeprefix("http://") if number == 1 else next(free)
        options = ["--config", f"{number}.toml", "--data-dir", data, "--client", address, "--admin", admin]
        stack.callback(stack.enter_context(subprocess.Popen(["znoded", "serve", *options])).kill)
    while not is_ready(server.admin_url):
        time.sleep(0.1)


with Server('api.listen = ""') as server, ExitStack() as members:
    for _ in range(30):
        connect(server.hosts).stop()
    reader = connect(server.hosts)
    assert reader.exists("/config") is None
    seen = reader.last_zxid
    server.stop()
    grow(server, members)
    writer = connect(server.hosts)
    _, stat = writer.create("/config", b"ready", include_data=True)
    assert stat.czxid > seen, "the zxid went back when the server became a cluster"
    while not reader.connected:
        time.sleep(0.05)
    assert reader.retry(reader.get, "/config")[0] == b"ready"
    reader.stop()
    writer.stop()
