# Release: 0.5.0
# Needs: server
"""A script takes the value from each `changed` line of a recursive watch, also when the watch falls behind."""

import json
import os
import signal
import subprocess

from kazoo.client import KazooClient

client = KazooClient(os.environ["ZNODED_HOSTS"], timeout=120)
client.start(timeout=120)
client.create("/behind")
command = ["znoded", "watch", "--recursive", "--json", "--timeout", "120", "/behind"]
watch = subprocess.Popen(command, stdout=subprocess.PIPE)
assert json.loads(watch.stdout.readline())["event"] == "exists"
watch.send_signal(signal.SIGSTOP)
os.waitpid(watch.pid, os.WUNTRACED)
for value in b"first", b"last":
    client.set("/behind", value)
watch.send_signal(signal.SIGCONT)
line = {}
while line.get("value") != "last":
    line = json.loads(watch.stdout.readline())
    assert (line["event"], line["path"]) == ("changed", "/behind"), line
    assert line.keys() & {"value", "value_base64"}, "a changed line has neither value nor value_base64"
watch.terminate()
assert watch.wait() == 130
client.stop()
