"""The unit under a real systemd, in a machine of systemd-nspawn that has no network. It is installed as documented."""

from __future__ import annotations

import re
import shutil
import subprocess

import pytest

from tests.deploy.container.base import BASE, SYSTEMD_PACKAGES, WHEELS, run
from tests.support.server_process import ROOT

pytestmark = pytest.mark.tier("containers")


NSPAWN = ["systemd-nspawn", "--quiet", "--register=no", "--keep-unit", "--private-network", "--link-journal=no"]
#: Runs in the booted machine, in the checkout, with the manual's commands in the middle.
SCRIPT = """
set -eux
{install}
export PATH=/opt/znoded/bin:$PATH
shown() {{ systemctl show --value --property="$1" znoded; }}
curl --fail --silent http://127.0.0.1:8080/readyz
test "$(ps -o user= -p "$(shown MainPID)")" = znoded
grep 'Seccomp:.2' "/proc/$(shown MainPID)/status"
znoded create /kept value
systemctl reload znoded
killed=$(shown MainPID)
kill -KILL "$killed"
until [ "$(shown MainPID)" != "$killed" ] && systemctl is-active --quiet znoded; do sleep 0.2; done
test "$(shown NRestarts)" = 1
test "$(znoded get /kept)" = value
systemctl stop znoded
test "$(shown Result) $(shown ExecMainStatus)" = "success 0"
echo 'tick_ms = "soon"' > /etc/znoded/znoded.toml
if systemctl start znoded; then exit 1; fi
systemctl stop znoded
journalctl --sync
journalctl --unit=znoded | grep 'tick_ms: "soon" is invalid'
echo all passed
"""
UNIT = """
[Unit]
SuccessAction=poweroff
FailureAction=poweroff
[Service]
Type=oneshot
TimeoutStartSec=10min
WorkingDirectory=/source
ExecStart=/bin/sh /check.sh
ExecStopPost=/bin/journalctl --no-pager --unit=znoded
StandardOutput=append:/check.log
"""


def test_the_unit_starts_restarts_and_stops(router, checkout, tmp_path):
    machine = tmp_path / "machine"
    run("cp", "--archive", BASE, machine)
    run("cp", "--archive", checkout, machine / "source")
    (install,) = re.findall(
        r"## Install the unit by hand\n.*?```\w*\n(.*?)```", (ROOT / "docs/operate/systemd.md").read_text(), re.DOTALL
    )
    (machine / "check.sh").write_text(SCRIPT.format(install=install.replace(" && ", "\n")))
    (machine / "etc/systemd/system/check.service").write_text(UNIT)
    nspawn = [*NSPAWN, f"--directory={machine}", f"--bind-ro={WHEELS}:/mnt", "--pipe"]
    try:
        run(*nspawn, "apt-get", "install", "-y", "--no-install-recommends", "curl", "python3-venv", *SYSTEMD_PACKAGES)
        boot = [*nspawn, "--boot", "--", "systemd.wants=check.service"]
        booted = subprocess.run(boot, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        assert (machine / "check.log").exists(), booted.stdout + booted.stderr
        log = (machine / "check.log").read_text()
        print(log)
        assert "\nall passed\n" in log
        assert "Traceback" not in log
    finally:
        shutil.rmtree(machine)
