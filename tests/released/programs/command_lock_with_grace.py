# Release: 0.6.0
# Needs: linux
"""With `--grace`, an outage pauses the command, which goes on when the server is back."""

import subprocess
import time
from pathlib import Path

from znoded.testing import Server

with Server() as server:
    options = ["--hosts", server.hosts, "--timeout", "15s", "--grace", "600s"]
    command = ["znoded", "lock", *options, "/lock", "--", "sh", "-c", "echo $$; exec cat"]
    lock = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    state = Path(f"/proc/{int(lock.stdout.readline())}/status")
    server.kill()
    while "(stopped)" not in state.read_text():
        time.sleep(0.05)
    server.start()
    assert lock.communicate(b"finished")[0] == b"finished"
    assert lock.returncode == 0
