# Release: 0.5.0
# Needs: linux ports
"""A waiting `znoded lock` runs its command after the cluster was recovered from one member."""

import os
import re
import subprocess
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from urllib.request import urlopen

from kazoo.client import KazooClient

ADDRESSES = [f"127.0.0.1:{port}" for port in os.environ["FREE_PORTS"].split()]
CLIENTS, PEERS, ADMINS = ADDRESSES[:3], ADDRESSES[3:6], ADDRESSES[6:9]
ADMIN_URL = f"http://{ADMINS[0]}"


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


def serve(count, stack):
    """Start the first `count` of three members, and wait until member 1 is ready."""
    members, shared = [], "limits.session_timeout_max_ms = 120000\ncluster.election_ms = 3000\n"
    for index in range(3):
        shared += f'cluster.members.{index + 1} = {{ peer = "{PEERS[index]}", client = "{CLIENTS[index]}" }}\n'
    for index in range(count):
        file = Path(f"{index + 1}.toml")
        file.write_text(f'member = {index + 1}\ndata_dir = "data-{index + 1}"\n{shared}')
        command = ["znoded", "serve", "--config", file, "--client", CLIENTS[index], "--admin", ADMINS[index]]
        members.append(stack.enter_context(subprocess.Popen(command)))
        stack.callback(members[-1].kill)
    while not is_ready(ADMIN_URL):
        assert all(member.poll() is None for member in members)
        time.sleep(0.1)
    return members


with ExitStack() as stack:
    members = serve(3, stack)
    client = KazooClient(CLIENTS[0], timeout=120, connection_retry={"max_tries": -1, "max_delay": 0.5})
    client.start(timeout=120)
    active = client.retry(client.create, "/service/active__lock__", sequence=True, makepath=True)
    command = ["znoded", "lock", "--hosts", ",".join(CLIENTS), "--timeout", "120", "/service", "--", "echo", "started"]
    standby = subprocess.Popen(command, stdout=subprocess.PIPE)
    while len(client.retry(client.get_children, "/service")) == 1:
        assert standby.poll() is None
        time.sleep(0.05)
    client.stop()  # the active contender is persistent, so that the standby is the only client from here on
    members[0].terminate()  # so that the survivor's log has all that it has served
    members[0].wait()
    for member in members[1:]:
        member.kill()
        member.wait()
    subprocess.run(["znoded", "recover", "data-1", "--give-up", "2,3"], check=True)
    serve(1, stack)
    assert reconnects(ADMIN_URL, standby), "lock keeps probing the serving cluster and never connects"
    client.start(timeout=120)
    client.retry(client.delete, active, recursive=True)
    client.stop()
    assert standby.communicate()[0] == b"started\n"
    assert standby.returncode == 0
