# Release: 0.8.0
# Needs: ports
"""A running server takes a new operator token from a named pipe whose writer needs a second to fetch it."""

import os
import subprocess
import threading
import time
import urllib.request
from contextlib import suppress

client_port, admin_port, *_ = os.environ["FREE_PORTS"].split()
TOKEN = "a-token-from-the-vault"


def write_token():
    while True:
        with open("data/operator-token", "w") as pipe:
            time.sleep(1)
            pipe.write(TOKEN)
        time.sleep(0.2)


def accepts_token():
    headers = {"Authorization": f"Bearer {TOKEN}"}
    request = urllib.request.Request(f"http://127.0.0.1:{admin_port}/backup", headers=headers)
    with suppress(OSError), urllib.request.urlopen(request) as response:
        return bool(response.read())
    return False


listeners = f"--client=127.0.0.1:{client_port}", f"--admin=127.0.0.1:{admin_port}"
server = subprocess.Popen(["znoded", "serve", "--data-dir=data", *listeners])
while subprocess.call(["znoded", "ls", "/", "--hosts", f"127.0.0.1:{client_port}", "--timeout", "120"]):
    assert server.poll() is None
os.mkfifo("pipe")
os.replace("pipe", "data/operator-token")
(writer := threading.Thread(target=write_token, daemon=True)).start()
while not accepts_token():
    writer.join(2)
    assert writer.is_alive(), "the server closed the pipe before the token came"
