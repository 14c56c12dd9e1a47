# Release: 0.6.0
# Needs: network
"""Without a server at the default hosts, ZNODED_ADMIN selects the cluster of the znode commands."""

import os
import subprocess

from znoded.testing import Server

del os.environ["ZNODED_HOSTS"]
with Server('api.listen = ""') as server:
    os.environ["ZNODED_ADMIN"] = server.admin_url
    assert subprocess.check_output(["znoded", "create", "/where", "here"]) == b"/where\n"
    assert subprocess.check_output(["znoded", "get", "/where", "--hosts", server.hosts]) == b"here"
