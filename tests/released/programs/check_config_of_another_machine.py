# Release: 0.5.0
# Needs: ports
"""A pipeline checks production's file on a machine that lacks its directories."""

import os
import shutil
import subprocess
from pathlib import Path

client_port, admin_port, *_ = os.environ["FREE_PORTS"].split()


def check(settings):
    listeners = f'client.listen = ["127.0.0.1:{client_port}"]\nadmin.listen = "127.0.0.1:{admin_port}"\n'
    Path("production.toml").write_text(f'data_dir = "{Path.cwd()}/lib/data"\n{listeners}{settings}\n')
    return subprocess.run(["znoded", "check-config", "production.toml"]).returncode


audit = f'audit.enabled = true\naudit.file = "{Path.cwd()}/log/audit.log"'
assert check("no_such_key = 1") == 1
Path("log").mkdir()
assert check(audit) == 0
shutil.rmtree("log")
assert check(audit) == 0, "check-config refuses a file whose directories are on another machine"
