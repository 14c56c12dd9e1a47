# Release: 0.8.0
# Needs: server
"""What `cp`, `mv`, `apply` and `revert` print, and where their undo is."""

import json
import os
import subprocess
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.security import make_acl, make_digest_acl


def znoded(*arguments, status=0):
    command = ["znoded", *arguments, "--timeout", "120"]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == status, done
    return done


def undos(done):
    return [line.strip() for line in done.stderr.splitlines() if line.startswith("  znoded ")]


def check(*arguments, **expected):
    """Compare the JSON, whose `undo` is the one on standard error. Return that."""
    done = znoded(*arguments, "--json")
    found = json.loads(done.stdout)
    assert found.items() >= expected.items(), found
    assert undos(done) == ([found["undo"]] if found["undo"] else []), done
    return found["undo"]


def undo(command):
    assert command.startswith("znoded revert /planned"), command
    subprocess.run(f"{command} --yes --timeout 120", shell=True, check=True)


def tree(path):
    found = {path: client.get(path)[0]}
    for name in client.get_children(path):
        found |= tree(f"{path}/{name}")
    return found


client = KazooClient(os.environ["ZNODED_HOSTS"], timeout=120, auth_data=[("digest", "owner:secret")])
client.start(timeout=120)
OWNER = make_digest_acl("owner", "secret", all=True)
READ_ONLY = [OWNER, make_acl("world", "anyone", read=True)]

for path in "from/a", "from/b", "to/a":
    client.create(f"/planned/{path}", path.encode(), makepath=True)
was = tree("/planned")
COPY, MOVE = ("cp", "-r", "/planned/from", "/planned/to", "--overwrite"), ("mv", "/planned/to", "/planned/new/to")
assert znoded(*COPY, "-n").stdout == "create\t/planned/to/b\tfrom/b\nvalue\t/planned/to/a\tto/a -> from/a\n"
assert [row.split("\t")[:2] for row in znoded(*MOVE, "-n").stdout.splitlines()] == [
    ["delete", "/planned/to"],
    ["delete", "/planned/to/a"],
    ["create", "/planned/new"],
    ["create", "/planned/new/to"],
    ["create", "/planned/new/to/a"],
]
assert not check(*COPY, "-n", created=1, overwritten=1, dry_run=True)
assert tree("/planned") == was
client.create("/planned/from/live", ephemeral=True)
assert znoded("mv", "/planned/from", "/planned/new", status=1).stdout == ""
undo(check(*COPY, created=1, overwritten=1, atomic=True, skipped_ephemeral=1, dry_run=False))
client.delete("/planned/from/live")
undo(check(*MOVE, created=3, overwritten=0, deleted=2, atomic=True, dry_run=False))
assert tree("/planned") == was
done = znoded("cp", "/planned/from/a", "/planned/copy")
assert (done.stdout, undos(done)) == ("", [])
done = znoded("mv", "/planned/copy", "/planned/moved")
assert (done.stdout, len(undos(done))) == ("", 1)
client.delete("/planned/moved")

Path("files").mkdir()
Path("files/a").write_text("blue")
Path("files/c").write_text("red")
APPLY = "apply", "/planned/from", "files"
ROWS = ["delete\t/planned/from/b\tfrom/b", "create\t/planned/from/c\tred", "value\t/planned/from/a\tfrom/a -> blue"]
FIELDS = {
    "path": "/planned/from",
    "delete": [],
    "create": [{"path": "/planned/from/c", "value": "red", "acl": ["world:anyone:cdrwa"]}],
    "value": [{"path": "/planned/from/a", "from": {"value": "from/a"}, "to": {"value": "blue"}}],
    "acl": [],
}
assert not check(*APPLY, "-n", **FIELDS, dry_run=True, changed=True, atomic=True, extra=["/planned/from/b"], denied=[])
revision = str(client.exists("/planned").pzxid)
done = znoded(*APPLY, "--prune")
*rows, summary = done.stdout.splitlines()
assert (rows, len(undos(done))) == (ROWS, 1)
assert summary == "/planned/from: create 1 znode, delete 1, set 1 value and 0 ACLs, in one transaction"
done = znoded(*APPLY, "--prune")
assert (done.stdout, undos(done)) == ("/planned/from: nothing to do\n", [])
applied = tree("/planned")

REVERT = "revert", "/planned/from", "--to", revision
assert undos(znoded(*REVERT, status=1)) == []
assert not check(*REVERT, "-n", revision=int(revision), dry_run=True, deleted_only=False)
assert tree("/planned") == applied
command = check(*REVERT, "--yes", path="/planned/from", delete=[{"path": "/planned/from/c", "value": "red"}], acl=[])
assert tree("/planned") == was
undo(command)
assert tree("/planned") == applied
done = znoded(*REVERT, "--yes")
assert done.stdout.startswith("delete\t/planned/from/c\tred\ncreate\t/planned/from/b\tfrom/b\nvalue\t/planned/from/a\t")
assert done.stdout.endswith(f"; to undo this: {undos(done)[0]}\n")
assert not check(*REVERT, "--yes", delete=[], create=[], value=[])

# One denied write keeps the others from being made.
client.set_acls("/planned/from/a", READ_ONLY)
znoded(*APPLY, status=1)
znoded("cp", "-r", "/planned/to", "/planned/from", "--overwrite", status=1)
znoded("mv", "/planned/to", "/planned/from/a/to", status=1)
assert tree("/planned") == was
client.stop()
