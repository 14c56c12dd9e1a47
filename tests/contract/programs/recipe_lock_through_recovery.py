# Page: operate/disaster-recovery.md
"""Two of three members are lost. After `recover` the holder has its lock, and tokens still rise."""

import os
import subprocess
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from urllib.request import urlopen

from kazoo.client import KazooClient

from znoded.recipes import FencedLock, Standing

ADDRESSES = [f"127.0.0.1:{port}" for port in os.environ["FREE_PORTS"].split()]
CLIENTS, PEERS, ADMINS = ADDRESSES[:3], ADDRESSES[3:6], ADDRESSES[6:9]
ADMIN_URL = f"http://{ADMINS[0]}"


def is_ready(admin_url):
    with suppress(OSError), urlopen(admin_url + "/readyz"):
        return True
    return False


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
    with FencedLock(client, "/lock", grace_s=600) as lease:
        members[0].terminate()  # so that the survivor's log has all that it has served
        members[0].wait()
        for member in members[1:]:
            member.kill()
            member.wait()
        subprocess.run(["znoded", "recover", "data-1", "--give-up", "2,3"], check=True)
        serve(1, stack)
        while lease.standing is Standing.JEOPARDY:
            time.sleep(0.05)
        assert lease.standing is Standing.SAFE
        assert FencedLock(client, "/lock").try_acquire() is None
    with FencedLock(client, "/lock") as successor:
        assert successor.token > lease.token
    client.stop()
