# Page: reference/command-line.md
# Needs: server
"""The fields that scripts take from `--json`."""

import json
import os
import subprocess

from kazoo.client import KazooClient

from znoded.recipes import FencedLock


def znoded(*arguments):
    return json.loads(subprocess.check_output(["znoded", *arguments, "--json", "--timeout", "120"]))


def check(found, **expected):
    assert found.items() >= expected.items(), found


client = KazooClient(os.environ["ZNODED_HOSTS"], timeout=120)
client.start(timeout=120)
client.create("/json/key", b"old", makepath=True)
stat = client.set("/json/key", b"\xff\x00")
check(znoded("get", "/json/key"), path="/json/key", value_base64="/wA=")
check(znoded("stat", "/json/key"), czxid=stat.czxid, mtime=stat.mtime, version=1, data_length=2, ephemeral_owner=None)
check(znoded("du", "/json"), path="/json", znodes=2, bytes=2, ephemerals=0)
assert znoded("ls", "/json") == ["key"]
assert znoded("acl", "/json") == ["world:anyone:cdrwa"]
changed, created = znoded("history", "/json/key")
check(changed, kind="data_changed", revision=stat.mzxid)
check(created["current"], value="old")
session = hex(client.client_id[0])
with FencedLock(client, "/json/lock", "worker-7") as lease:
    (lock,) = znoded("locks", "/json")
    check(lock["contenders"][0], state="holds", token=lease.token, value="worker-7", session=session)
assert session in [each["id"] for each in znoded("sessions")]
status = znoded("status")
check(status, healthy=True, divergence_alarms=0, proxies=[])
check(status["members"][0], role="standalone", problem=None)
client.stop()
