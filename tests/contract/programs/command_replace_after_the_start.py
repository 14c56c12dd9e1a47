# Page: operate/resizing.md
"""`znoded members replace` refuses a member that runs, and takes a new address after its machine has started."""

import os
import subprocess
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from urllib.request import urlopen

free = [f"127.0.0.1:{port}" for port in os.environ["FREE_PORTS"].split()]
peers, admins = dict(enumerate(free[:4], 1)), dict(enumerate(free[4:8], 1))


def serve(machine, listed):
    lines = [f'cluster.members.{number}.peer = "{peers[each]}"' for number, each in enumerate(listed, 1)]
    Path(f"{machine}.toml").write_text("\n".join([f"member = {listed.index(machine) + 1}", *lines]))
    options = ["--config", f"{machine}.toml", "--data-dir", f"data-{machine}", "--admin", admins[machine]]
    process = stack.enter_context(subprocess.Popen(["znoded", "serve", *options, "--client", "127.0.0.1:0"]))
    stack.callback(process.kill)
    return process


def wait_until_ready(machine, patience_s=float("inf")):
    deadline_s = time.monotonic() + patience_s
    while time.monotonic() < deadline_s:
        with suppress(OSError), urlopen(f"http://{admins[machine]}/readyz"):
            return
        time.sleep(0.2)


def replace(number, machine):
    access = ["--admin", f"http://{admins[1]}", "--data-dir", "data-1"]
    return subprocess.call(["znoded", "members", "replace", str(number), f"server.{number}={peers[machine]}", *access])


with ExitStack() as stack:
    processes = {machine: serve(machine, [1, 2, 3]) for machine in (1, 2, 3)}
    for machine in processes:
        wait_until_ready(machine)
    processes[3].kill()
    serve(4, [1, 2, 4])
    wait_until_ready(4, patience_s=30)  # the leader may accept the new address by itself
    assert replace(2, 2) == 1, "a member that runs was replaced"
    assert replace(3, 4) == 0
    wait_until_ready(4)
