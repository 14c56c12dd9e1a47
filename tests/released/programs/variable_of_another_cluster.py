# Release: 0.5.0
# Needs: network
"""Znode commands use the default hosts beside ZNODED_ADMIN, and `backup` uses ZNODED_ADMIN beside ZNODED_HOSTS."""

import os
import subprocess
import time

from znoded.testing import Server

del os.environ["ZNODED_HOSTS"]
with Server('api.listen = ""') as other, subprocess.Popen(["znoded", "serve"]) as local:
    try:
        while subprocess.run(["znoded", "ls", "/", "--hosts", "127.0.0.1:2181"]).returncode:
            assert local.poll() is None
            time.sleep(0.1)
        os.environ["ZNODED_ADMIN"] = other.admin_url
        subprocess.run(["znoded", "create", "/where", "local"], check=True)
        os.environ["ZNODED_HOSTS"] = "127.0.0.1:2181"
        assert subprocess.check_output(["znoded", "get", "/where"]) == b"local"
        subprocess.run(["znoded", "backup", "other.backup", "--data-dir", other.data_dir], check=True)
    finally:
        local.kill()
