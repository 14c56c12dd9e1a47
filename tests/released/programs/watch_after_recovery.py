# Release: 0.5.0
# Needs: ports
"""A running `znoded watch` goes on after the cluster was recovered from one member."""

import json
import os
import re
import subprocess
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from urllib.request import urlopen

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
    options = ["--hosts", ",".join(CLIENTS), "--timeout", "120"]
    watch = subprocess.Popen(["znoded", "watch", "/flag", "--json", "--count", "1", *options], stdout=subprocess.PIPE)
    assert json.loads(watch.stdout.readline())["event"] == "absent"
    members[0].terminate()  # so that the survivor's log has all that it has served
    members[0].wait()
    for member in members[1:]:
        member.kill()
        member.wait()
    subprocess.run(["znoded", "recover", "data-1", "--give-up", "2,3"], check=True)
    serve(1, stack)
    assert reconnects(ADMIN_URL, watch), "watch keeps probing the serving cluster and never connects"
    subprocess.run(["znoded", "create", "/flag", "up", *options], check=True)
    line = json.loads(watch.stdout.readline())
    assert (line["event"], line["path"], line["value"]) == ("created", "/flag", "up"), line
    assert watch.wait() == 0
