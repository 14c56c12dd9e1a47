# Page: operate/backup-and-restore.md
"""A data directory is its volume's root. A backup is restored into a directory on that volume, and served there."""

import os
import subprocess

from znoded.testing import Server

hosts = f"127.0.0.1:{os.environ['FREE_PORTS'].split()[0]}"
with Server() as server:
    os.environ |= {"ZNODED_HOSTS": server.hosts, "ZNODED_ADMIN": server.admin_url}
    restored = os.path.join(server.data_dir, "restored")
    subprocess.run(["znoded", "create", "--timeout", "120", "/colour", "blue"], check=True)
    subprocess.run(["znoded", "backup", "archive", "--data-dir", server.data_dir], check=True)
    subprocess.run(["znoded", "restore", "archive", "--data-dir", restored], check=True)
    del os.environ["ZNODED_ADMIN"]  # it names another cluster than --hosts below
    second = subprocess.Popen(["znoded", "serve", "--data-dir", restored, "--client", hosts, "--admin", ""])
    while (read := subprocess.run(["znoded", "get", "--hosts", hosts, "/colour"], stdout=subprocess.PIPE)).returncode:
        assert second.poll() is None
    assert read.stdout.strip() == b"blue"
    second.terminate()
    assert second.wait() == 0
