# Page: operate/security.md
"""A collector that is slower than the writers gets the audit line of every write, from a file or from the log."""

import os
import re
import subprocess
import threading
import time
from pathlib import Path

from kazoo.client import KazooClient

client_port, admin_port, *_ = os.environ["FREE_PORTS"].split()
COUNT, NAME = 500, "x" * 60_000


def collect(numbers):
    with open("pipe") as pipe:
        for line in pipe:
            numbers += map(int, re.findall(r"operation=create\tznode=/(\d+)x", line))
            time.sleep(0.01)


os.mkfifo("pipe")
for data_dir, setting, output in ("a", 'audit.file = "pipe"', "log"), ("b", "", "pipe"):
    Path("znoded.toml").write_text(f'data_dir = "{data_dir}"\naudit.enabled = true\n{setting}\n')
    collector = threading.Thread(target=collect, args=(numbers := [],), daemon=True)
    collector.start()
    listeners = f"--client=127.0.0.1:{client_port}", f"--admin=127.0.0.1:{admin_port}"
    with open(output, "w") as log:
        server = subprocess.Popen(["znoded", "serve", "--config=znoded.toml", *listeners], stdout=log)
    client = KazooClient(f"127.0.0.1:{client_port}", timeout=40, connection_retry={"max_tries": -1, "max_delay": 0.2})
    client.start(120)
    for first in range(0, COUNT, 20):
        for result in [client.create_async(f"/{number}{NAME}") for number in range(first, first + 20)]:
            result.get()
    client.stop()
    server.terminate()
    server.wait()
    collector.join()
    assert numbers == list(range(COUNT)), len(numbers)
