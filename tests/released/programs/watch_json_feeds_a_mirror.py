# Release: 0.5.0
# Needs: server
"""A script parses the value and revision of each line of a recursive watch, also of znodes that are gone again."""

import json
import os
import signal
import subprocess

from kazoo.client import KazooClient

client = KazooClient(os.environ["ZNODED_HOSTS"], timeout=120)
client.start(timeout=120)
client.create("/mirror")
del os.environ["ZNODED_ADMIN"]
command = ["znoded", "watch", "--recursive", "--json", "--timeout", "120", "/mirror"]
watch = subprocess.Popen(command, stdout=subprocess.PIPE)
assert json.loads(watch.stdout.readline())["event"] == "exists"
watch.send_signal(signal.SIGSTOP)
os.waitpid(watch.pid, os.WUNTRACED)
written = {client.create("/mirror/brief", b"1", include_data=True)[1].mzxid: 1}
client.delete("/mirror/brief")
for number in 2, 3:
    written[client.set("/mirror", b"%d" % number).mzxid] = number
watch.send_signal(signal.SIGCONT)
mirror = {}
while mirror != {"/mirror": 3}:
    line = json.loads(watch.stdout.readline())
    if line["event"] == "deleted":
        del mirror[line["path"]]
    else:
        mirror[line["path"]] = int(line["value"])
        assert mirror[line["path"]] == written[line["revision"]], line
watch.terminate()
assert watch.wait() == 130
client.stop()
