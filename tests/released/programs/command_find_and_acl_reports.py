# Release: 0.8.0
# Needs: server
"""`find --delete` and `acl -r` change what they may, name the rest, and then exit with 1."""

import json
import os
import subprocess

from kazoo.client import KazooClient
from kazoo.security import make_acl, make_digest_acl


def znoded(*arguments, status=0):
    command = ["znoded", *arguments, "--timeout", "120"]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == status, done
    return done


def report(*arguments, **options):
    return json.loads(znoded(*arguments, "--json", **options).stdout)


def undos(done):
    assert "znoded revert" not in done.stdout
    return [line.strip() for line in done.stderr.splitlines() if line.startswith("  znoded ")]


def undo(done):
    command = undos(done)[-1]
    assert command.startswith("znoded revert /"), command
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

for path in "old-a", "old-parent/old-b", "other":
    client.create(f"/swept/{path}", b"blue", makepath=True)
was = tree("/swept")
client.create("/swept/old-live", ephemeral=True)
DELETE = "find", "/swept", "--name", "old-*", "--delete"
done = znoded(*DELETE)
assert (done.stdout, len(undos(done))) == ("/swept/old-a\n/swept/old-parent/old-b\n", 1)
assert set(tree("/swept")) == {"/swept", "/swept/old-live", "/swept/old-parent", "/swept/other"}
undo(done)
done = znoded(*DELETE, "--ephemeral")
assert (done.stdout, undos(done), tree("/swept")) == ("/swept/old-live\n", [], was)
done = znoded(*DELETE, "--empty")
assert (done.stdout, undos(done)) == ("", [])
assert znoded("find", "/swept/missing", "--delete", status=1).stdout == ""

client.set_acls("/swept/old-parent", READ_ONLY)
done = znoded(*DELETE, status=1)
assert done.stdout == "/swept/old-a\n"
assert "/swept/old-parent/old-b" in done.stderr
undo(done)
assert tree("/swept") == was
client.create("/swept/secret", acl=[OWNER])
expected = {
    "paths": ["/swept/old-a", "/swept/old-parent", "/swept/old-parent/old-b"],
    "read": 5,
    "denied": ["/swept/secret"],
    "deleted": ["/swept/old-a"],
    "refused": ["/swept/old-parent/old-b"],
}
found = report(*DELETE, status=1)
assert found.items() >= expected.items(), found


def changed():
    return {path for path in tree("/acls") if client.get_acls(path)[0] == [make_acl("world", "anyone", **RIGHTS)]}


RIGHTS = {"read": True, "create": True, "admin": True}
for path in "a/x", "fixed/x", "secret/x":
    client.create(f"/acls/{path}", makepath=True)
client.create("/acls/a/live", ephemeral=True)
client.set_acls("/acls/fixed", READ_ONLY)
client.set_acls("/acls/secret", [OWNER])
done = znoded("acl", "-r", "/acls/a", "world:anyone:cra")
assert (done.stdout, changed()) == ("", {"/acls/a", "/acls/a/live", "/acls/a/x"})
assert report("acl", "-r", "/acls/a", "world:anyone:cra")["changed"] == 3
assert client.exists("/acls/a").aversion == 2
assert report("acl", "/acls/a", "world:anyone:r", "--version", "2")["changed"] == 1
assert report("acl", "/acls/a", "world:anyone:cra", status=1)["changed"] == 0
assert report("acl", "/acls/missing", "world:anyone:cra", status=1)["changed"] == 0
assert znoded("acl", "/acls", "world:anyone:r", "--version", "7", "--json", status=1).stdout == ""
assert znoded("acl", "-r", "/acls/missing", "world:anyone:r", "--json", status=1).stdout == ""
assert znoded("acl", "-r", "/acls", "auth::cdrwa", "--json", status=1).stdout == ""
done = znoded("acl", "-r", "/acls", "world:anyone:cra", "--json", status=1)
assert json.loads(done.stdout)["changed"] == 4
assert "/acls/fixed" in done.stderr
assert "/acls/secret" in done.stderr
assert changed() == {"/acls", "/acls/a/live", "/acls/a/x", "/acls/fixed/x"}

# The new ACL may take away the right to set it.
assert report("acl", "-r", "/acls/fixed/x", "world:anyone:r")["changed"] == 1
client.stop()
