# Release: 0.6.0
# Needs: server
"""A recursive watch that falls behind still prints every change, once and in order."""

import json
import os
import signal
import subprocess

from kazoo.client import KazooClient

client = KazooClient(os.environ["ZNODED_HOSTS"], timeout=120)
client.start(timeout=120)
client.create("/every")
command = ["znoded", "watch", "--recursive", "--json", "--timeout", "120", "/every"]
watch = subprocess.Popen(command, stdout=subprocess.PIPE)
assert json.loads(watch.stdout.readline())["event"] == "exists"
watch.send_signal(signal.SIGSTOP)
os.waitpid(watch.pid, os.WUNTRACED)
client.create("/every/brief")
client.set("/every/brief", b"1")
client.delete("/every/brief")
client.set("/every", b"done")
watch.send_signal(signal.SIGCONT)
for event in "created", "changed", "deleted":
    line = json.loads(watch.stdout.readline())
    assert (line["event"], line["path"]) == (event, "/every/brief"), line
assert json.loads(watch.stdout.readline())["value"] == "done"
watch.terminate()
assert watch.wait() == 130
client.stop()
