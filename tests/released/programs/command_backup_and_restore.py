# Release: 0.5.0
# Needs: server
"""A restored server has the data of the backup, and gives tokens above those that came after it."""

import os
import subprocess

from kazoo.client import KazooClient

from znoded.recipes import FencedLock
from znoded.testing import Server

client = KazooClient(os.environ["ZNODED_HOSTS"], timeout=120)
client.start(timeout=120)
client.create("/saved/colour", b"blue", makepath=True)
subprocess.run(["znoded", "backup", "archive", "--data-dir", os.environ["DATA_DIR"]], check=True)
subprocess.run(["znoded", "backup", "--verify", "archive"], check=True)
with FencedLock(client, "/saved/lock") as before:
    client.set("/saved/colour", b"green")
client.stop()

restored = Server()
subprocess.run(["znoded", "restore", "archive", "--data-dir", restored.data_dir], check=True)
with restored:
    client = KazooClient(restored.hosts, timeout=120, connection_retry={"max_tries": -1, "max_delay": 0.5})
    client.start(timeout=120)
    assert client.get("/saved/colour")[0] == b"blue"
    with FencedLock(client, "/saved/lock") as after:
        assert after.token > before.token
    client.stop()
