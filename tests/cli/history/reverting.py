"""Helpers for the tests of `znoded revert`."""

import json
import shlex
import subprocess
from contextlib import contextmanager
from types import SimpleNamespace
from unittest.mock import patch
from urllib.request import urlopen


def now(client):
    client.sync("/")
    return client.last_zxid


def state(client, path="/"):
    found = {path: (client.get(path)[0], client.get_acls(path)[0])}
    for name in client.get_children(path):
        found |= state(client, f"{path.rstrip('/')}/{name}")
    return found


def create_all(client, paths):
    with client.transaction() as transaction:
        for path in paths:
            transaction.create(path, b"kept")


def printed(text):
    """The arguments that a shell makes of the first command in the text."""
    line = next(line for line in text.splitlines() if line.startswith("  znoded revert "))
    if "$" not in line:
        return shlex.split(line)[1:]
    script = f"znoded() {{ printf '%s\\0' \"$@\"; }}\n{line}"
    return subprocess.run(["sh", "-c", script], capture_output=True, check=True).stdout.decode().split("\0")[:-1]


def get(server, route):
    with urlopen(f"http://127.0.0.1:{server.admin_port}{route}", timeout=60) as response:
        return json.load(response)


@contextmanager
def before(owner, name, interfere, call=1):
    """Runs `interfere` just before that call of a function."""
    calls, real = [], getattr(owner, name)

    def wrapped(*arguments, **options):
        calls.append(None)
        if len(calls) == call:
            interfere()
        return real(*arguments, **options)

    with patch.object(owner, name, wrapped):
        yield


def backup_of(server, cluster_id=""):
    """Within the block, every backup has the tree of an in-memory server."""
    header = SimpleNamespace(created="yesterday", cluster_id=cluster_id)
    return patch("znoded.cli.backup.znodes.read_backup", return_value=("newest.backup", header, server.tree))


def forget(server):
    """Empty the history of an in-memory server."""
    server.tree.history.log.drop_all(server.tree.zxid)
