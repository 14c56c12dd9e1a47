# Release: 0.7.0
"""After the loss of the log, `recover` and `restore --replace` go on from the checkpoint with --accept-loss."""

import shutil
import subprocess

from znoded.recipes import FencedLock
from znoded.testing import Server


def znoded(*arguments):
    return subprocess.run(["znoded", *arguments]).returncode


def next_token(server):
    """Start the server, check that it has the data, take a lock, and stop it."""
    server.start()
    assert znoded("get", "/saved", "--hosts", server.hosts, "--timeout", "120") == 0
    with FencedLock(server.hosts, "/lock") as lease:
        token = lease.token
    server.stop()
    return token


with Server() as server:
    data = server.data_dir
    assert znoded("create", "/saved", "blue", "--hosts", server.hosts, "--timeout", "120") == 0
    server.stop()
    original = next_token(server)
    shutil.rmtree(data / "log")
    shutil.copytree(data, "copy")
    assert znoded("recover", data, "--accept-loss") == 0
    recovered = next_token(server)
    assert znoded("restore", "copy", "--data-dir", data, "--replace") == 1
    assert znoded("restore", "copy", "--data-dir", data, "--accept-loss") == 1
    assert znoded("restore", "copy", "--data-dir", data, "--replace", "--accept-loss") == 0
    assert original < recovered < next_token(server)
