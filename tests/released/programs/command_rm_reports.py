# Release: 0.8.0
# Needs: server
"""What `rm` prints, returns and leaves, and that the last undo on standard error brings it back."""

import json
import os
import subprocess

from kazoo.client import KazooClient
from kazoo.security import make_acl, make_digest_acl


def znoded(*arguments, status=0, chroot=""):
    command = ["znoded", *arguments, "--timeout", "120"]
    done = subprocess.run(command, capture_output=True, text=True, env=inside(chroot))
    assert done.returncode == status, done
    return done


def inside(chroot):
    return {**os.environ, "ZNODED_HOSTS": os.environ["ZNODED_HOSTS"] + chroot}


def report(*arguments, **options):
    return json.loads(znoded(*arguments, "--json", **options).stdout)


def undos(done):
    assert "znoded revert" not in done.stdout
    return [line.strip() for line in done.stderr.splitlines() if line.startswith("  znoded ")]


def undo(done, chroot=""):
    command = undos(done)[-1]
    assert command.startswith("znoded revert /"), command
    subprocess.run(f"{command} --yes --timeout 120", shell=True, check=True, env=inside(chroot))


def tree(path):
    found = {path: client.get(path)[0]}
    for name in client.get_children(path):
        found |= tree(f"{path}/{name}")
    return found


client = KazooClient(os.environ["ZNODED_HOSTS"], timeout=120, auth_data=[("digest", "owner:secret")])
client.start(timeout=120)
OWNER = make_digest_acl("owner", "secret", all=True)
READ_ONLY = [OWNER, make_acl("world", "anyone", read=True)]

client.create("/rm/small/a/b", b"blue", makepath=True)
client.create("/rm/small/c")
was = tree("/rm")
assert znoded("rm", "/rm/small", status=1).stdout == ""
assert report("rm", "/rm/small", status=1)["deleted"] == 0
assert report("rm", "/rm/small", "-n")["would_delete"] == []
assert znoded("rm", "/rm/small/c", "--version", "1", "--json", status=1).stdout == ""
assert znoded("rm", "/rm/small/c", "--version", "1", "-n").stdout == ""
znoded("rm", "-r", "/rm/small/c", "--version", "0", status=1)
done = znoded("rm", "-rn", "/rm/small")
assert (done.stdout.split(), undos(done)) == (["/rm/small/c", "/rm/small/a/b", "/rm/small/a", "/rm/small"], [])
assert report("rm", "-rn", "/rm/small")["would_delete"] == done.stdout.split()

assert report("rm", "/rm/missing", status=1)["deleted"] == 0
assert znoded("rm", "-r", "/rm/missing", "--json", status=1).stdout == ""
assert znoded("rm", "-n", "/rm/missing", status=1).stdout == ""
assert report("rm", "-f", "/rm/missing")["deleted"] == 0
assert report("rm", "-rfn", "/rm/missing")["would_delete"] == []
done = znoded("rm", "-rf", "/rm/missing")
assert (done.stdout, undos(done)) == ("", [])
assert tree("/rm") == was

# An undo brings back no ephemeral.
client.create("/rm/small/live", ephemeral=True)
done = znoded("rm", "-r", "/rm/small")
assert (done.stdout, len(undos(done)), tree("/rm")) == ("", 1, {"/rm": b""})
undo(done)
assert tree("/rm") == was
done = znoded("rm", "/rm/small/c", "--version", "0")
assert (done.stdout, done.stderr) == ("", "")
client.create("/rm/live", ephemeral=True)
assert report("rm", "/rm/live")["deleted"] == 1

for grandchildren in [], ["007/x", "299/x", "299/x/y"]:
    transaction = client.transaction()
    for name in ["", *(f"/{number:03}" for number in range(300)), *(f"/{each}" for each in grandchildren)]:
        transaction.create(f"/rm/wide{name}", name.encode())
    transaction.commit()
    was = tree("/rm/wide")
    done = znoded("rm", "-r", "/rm/wide", "--json")
    assert (json.loads(done.stdout)["deleted"], len(undos(done))) == (301 + len(grandchildren), 1)
    assert not client.exists("/rm/wide")
    undo(done)
    assert tree("/rm/wide") == was
    client.delete("/rm/wide", recursive=True)

# What an ACL protects stays with its parents, and the rest goes.
for path in "a/x", "kept/x", "z":
    client.create(f"/rm/part/{path}", b"blue", makepath=True)
client.set_acls("/rm/part/kept", READ_ONLY)
was = tree("/rm/part")
assert len(report("rm", "-rn", "/rm/part")["would_delete"]) == 6
assert report("rm", "/rm/part/kept/x", status=1)["deleted"] == 0
done = znoded("rm", "-r", "/rm/part", "--json", status=1)
assert json.loads(done.stdout)["deleted"] == 3
assert "/rm/part/kept/x" in done.stderr
assert set(tree("/rm/part")) == {"/rm/part", "/rm/part/kept", "/rm/part/kept/x"}
undo(done)
assert tree("/rm/part") == was

# A znode that cannot be read is deleted if it has no children.
client.create("/rm/unread/leaf", makepath=True)
client.set_acls("/rm/unread/leaf", [OWNER])
assert report("rm", "-r", "/rm/unread")["deleted"] == 2
for path in "open", "secret/x":
    client.create(f"/rm/unread/{path}", makepath=True)
client.set_acls("/rm/unread/secret", [OWNER])
assert report("rm", "-r", "/rm/unread", status=1)["deleted"] == 1
assert set(tree("/rm/unread")) == {"/rm/unread", "/rm/unread/secret", "/rm/unread/secret/x"}

was = tree("/rm/small")
znoded("rm", "-r", "/", chroot="/rm/small", status=1)
assert znoded("rm", "-rn", "/", "--everything", chroot="/rm/small").stdout == "/a/b\n/a\n"
done = znoded("rm", "-r", "/", "--everything", "--json", chroot="/rm/small")
assert (json.loads(done.stdout)["deleted"], tree("/rm/small")) == (2, {"/rm/small": b""})
undo(done, "/rm/small")
assert tree("/rm/small") == was
client.stop()
