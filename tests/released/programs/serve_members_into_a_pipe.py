# Release: 0.8.0
# Needs: ports
"""`serve --members` exits with 1 if nobody reads where its cluster is, and serves on if the reader left after that."""

import os
import subprocess

client_port, admin_port, *_ = os.environ["FREE_PORTS"].split()
command = ["znoded", "serve", "--members=1", f"--client=127.0.0.1:{client_port}", f"--admin=127.0.0.1:{admin_port}"]

server = subprocess.Popen(command, stdout=subprocess.PIPE)
server.stdout.readline()
server.stdout.close()
assert server.wait() == 1

server = subprocess.Popen(command, stdout=subprocess.PIPE)
assert any(client_port.encode() in line for line in server.stdout)
server.stdout.close()
subprocess.check_call(["znoded", "create", "/colour", "--hosts", f"127.0.0.1:{client_port}", "--timeout", "120"])
server.terminate()
assert server.wait() == 0
