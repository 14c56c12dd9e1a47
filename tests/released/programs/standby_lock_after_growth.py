# Release: 0.5.0
# Needs: linux ports
"""A waiting `znoded lock` runs its command after its standalone server has become a cluster of three."""

import os
import re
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


def reconnects(admin_url, process):
    """Wait until the command has a watch. False after 20 packets without a connect request, however long they take."""
    packets_at_connect = {}
    while True:
        assert process.poll() is None, f"the command exited with {process.returncode}"
        with urlopen(admin_url + "/metrics") as response:
            metrics = dict(re.findall(r"\nznoded_(\w+) (\S+)", response.read().decode()))
        if float(metrics["watch_count"]):
            return True
        packets = float(metrics["packets_received_total"])
        if packets - packets_at_connect.setdefault(metrics["connection_request_count_total"], packets) >= 20:
            return False
        time.sleep(0.5)


def grow(server, stack):
    """Start three members, the first with the data and the ports of the stopped server."""
    free = (f"127.0.0.1:{port}" for port in os.environ["FREE_PORTS"].split())
    clients = {1: server.hosts, 2: next(free), 3: next(free)}
    shared = "limits.session_timeout_max_ms = 120000\ncluster.election_ms = 3000\n"
    for number, address in clients.items():
        shared += f'cluster.members.{number} = {{ peer = "{next(free)}", client = "{address}" }}\n'

    def serve(number, data, client, admin):
        Path(f"{number}.toml").write_text(f"member = {number}\n{shared}")
        options = ["--config", f"{number}.toml", "--data-dir", data, "--client", client, "--admin", admin]
        member = stack.enter_context(subprocess.Popen(["znoded", "serve", *options]))
        stack.callback(member.kill)
        return member

    def serve_first(client):
        member = serve(1, server.data_dir, client, server.admin_url.removeprefix("http://"))
        while not is_ready(server.admin_url):
            assert member.poll() is None
            time.sleep(0.1)
        return member

    for number in 2, 3:
        serve(number, f"data-{number}", clients[number], next(free))
    # The old port opens only after the bootstrap, so that the result does not depend on when the standby dials.
    with serve_first(next(free)) as first:
        first.terminate()
    serve_first(server.hosts)


with Server('api.listen = ""') as server, ExitStack() as members:
    client = KazooClient(server.hosts, timeout=120, connection_retry={"max_tries": -1, "max_delay": 0.5})
    client.start(timeout=120)
    active = client.retry(client.create, "/service/active__lock__", sequence=True, makepath=True)
    command = ["znoded", "lock", "--hosts", server.hosts, "--timeout", "120", "/service", "--", "echo", "started"]
    standby = subprocess.Popen(command, stdout=subprocess.PIPE)
    while len(client.retry(client.get_children, "/service")) == 1:
        assert standby.poll() is None
        time.sleep(0.05)
    client.stop()  # the active contender is persistent, so that the standby is the only client from here on
    server.stop()
    grow(server, members)
    assert reconnects(server.admin_url, standby), "lock keeps probing the serving cluster and never connects"
    client.start(timeout=120)
    client.retry(client.delete, active, recursive=True)
    client.stop()
    assert standby.communicate()[0] == b"started\n"
    assert standby.returncode == 0
