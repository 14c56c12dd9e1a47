# Release: 0.7.0
# Needs: server
"""`apply` writes the files of a directory or a dump, and deletes only what its options allow."""

import json
import os
import subprocess
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.security import OPEN_ACL_UNSAFE, make_acl

APPLY = ["znoded", "apply", "--timeout", "120", "--json", "/applied"]


def apply(*arguments, dump=b""):
    return json.loads(subprocess.check_output([*APPLY, *arguments], input=dump))


def children():
    return set(client.get_children("/applied"))


client = KazooClient(os.environ["ZNODED_HOSTS"], timeout=120)
client.start(timeout=120)
client.create("/applied/old", makepath=True)
client.create("/applied/older")
client.create("/applied/live", ephemeral=True)
for directory in "config/db", "config/.git", "empty/.git":
    Path(directory).mkdir(parents=True)
Path("config/db/address").write_bytes(b"db1:5432\n")

apply("config", "--prune", "--dry-run")
assert children() == {"old", "older", "live"}
report = apply("config")
assert all(report[field] for field in ("changed", "atomic", "undo"))
assert children() == {"db", "old", "older", "live"}
assert not apply("config")["changed"]
apply("config", "--delete", "/applied/older")
assert children() == {"db", "old", "live"}
Path("config/motd").write_text("hello")
apply("config", "--prune", "--acl", "world:anyone:ra")
assert children() == {"db", "motd", "live"}
assert client.get_acls("/applied/motd")[0] == [make_acl("world", "anyone", read=True, admin=True)]
assert client.get_acls("/applied/db")[0] == OPEN_ACL_UNSAFE

dump = subprocess.check_output(["znoded", "dump", "--timeout", "120", "/applied"])
assert subprocess.run([*APPLY, "empty", "--prune"]).returncode == 1
assert children() == {"db", "motd", "live"}
apply("empty", "--prune", "--allow-empty")
assert children() == {"live"}
apply("-", dump=dump)
assert client.get("/applied/db/address")[0] == b"db1:5432\n"
client.stop()
