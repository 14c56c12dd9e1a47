# Release: 0.9.0
# Needs: server
"""`dump --directory` keeps files equal to a subtree, and `apply` takes them back."""

import json
import os
import subprocess
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.security import make_digest_acl


def znoded(*arguments, status=0):
    done = subprocess.run(["znoded", *arguments, "--json", "--timeout", "120"], capture_output=True, text=True)
    assert done.returncode == status, done
    return None if status else json.loads(done.stdout)


def dump(*options, directory="conf", status=0):
    return znoded("dump", "/as-files", "--directory", directory, *options, status=status)


def files(directory="conf"):
    found = (path for path in Path(directory).rglob("*") if path.is_file() and path.name != ".znoded-dump")
    return {str(path.relative_to(directory)): path.read_bytes() for path in found}


client = KazooClient(os.environ["ZNODED_HOSTS"], timeout=120, auth_data=[("digest", "owner:secret")])
client.start(timeout=120)
VALUES = {"db/address": b"db1:5432\n", "key": b"\0\xff", "old": b"1", "edited": b"2"}
for name, value in VALUES.items():
    client.create(f"/as-files/{name}", value, makepath=True)
client.create("/as-files/null", None)
client.create("/as-files/leader", b"me", ephemeral=True)
FIRST, revision = VALUES | {"null": b""}, client.exists("/as-files/leader").czxid

report = dump("--dry-run")
assert (report["dry_run"], report["changed"], Path("conf").exists()) == (True, True, False)
report = dump()
assert (files(), set(FIRST) <= set(report["write"]), report["delete"]) == (FIRST, True, [])
assert [each["path"] for each in report["leave"]] == ["/as-files/leader"]
assert not znoded("apply", "/as-files", "conf", "--prune")["changed"]

# An unchanged file is not touched.
was = Path("conf/key").stat()
assert not dump()["changed"]
client.set("/as-files/db/address", b"db2:5432\n")
assert dump()["write"] == ["db/address"]
assert (Path("conf/key").stat().st_ino, Path("conf/key").stat().st_mtime_ns) == (was.st_ino, was.st_mtime_ns)

# Only --prune deletes, and only what a dump wrote and nobody has edited or excluded.
for name in "old", "edited":
    client.delete(f"/as-files/{name}")
Path("conf/edited").write_bytes(b"mine")
Path("conf/local").write_bytes(b"mine")
assert dump()["delete"] == dump("--prune", "--exclude", "old")["delete"] == []
assert dump("--prune")["delete"] == ["old"]
assert files() == {"db/address": b"db2:5432\n", "key": b"\0\xff", "null": b"", "edited": b"mine", "local": b"mine"}

znoded("apply", "/as-files", "conf", "--prune")
assert [client.get(f"/as-files/{name}")[0] for name in ("local", "edited", "null")] == [b"mine", b"mine", None]
assert not client.exists("/as-files/.znoded-dump")

dump("--at", str(revision), "--exclude", "db", directory="past")
assert files("past") == {name: value for name, value in FIRST.items() if name != "db/address"}

# An unreadable znode is refused or skipped, and then not pruned. Its owner gets a private file.
client.create("/as-files/password", b"hidden", acl=[make_digest_acl("owner", "secret", all=True)])
dump(status=1)
dump("--skip-denied")
assert "password" not in files()
assert not znoded("apply", "/as-files", "conf", "--prune", "--auth", "digest:owner:secret")["changed"]
dump("--auth", "digest:owner:secret")
assert (files()["password"], Path("conf/password").stat().st_mode & 0o077) == (b"hidden", 0)
client.stop()
