"""An operator's shell for docs/operate/cluster.md. Directories and loopback addresses stand for the machines."""

import os
import re
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from tests.support.server_process import ROOT, free_port

PAGE = (ROOT / "docs/operate/cluster.md").read_text()
#: The steps that the manual of 0.6.0 gave, which keep working. tests/systems/ansible runs the playbook.
INSTALL_MEMBERS = """n=0; for host in zk1.example zk2.example zk3.example; do n=$((n + 1))
  tar -c member-$n | ssh $host "tar -x && sudo sh member-$n/install.sh; rm -r member-$n"
done
until znoded status --profile admin.toml; do sleep 1; done
"""
RENEW = "znoded certs . --renew\n"
#: What needs root, systemd or a network. `systemctl start` runs the commands of the installed unit.
PROGRAMS = {
    "ssh": 'export MACHINE="$HOME/machines/$1"; mkdir -p "$MACHINE/etc/systemd/system"; cd "$MACHINE"; sh -c "$2"',
    "sudo": """sed -i -E "s,^([A-Z]+)=/,\\1=$MACHINE/,; s,^PROGRAM=.*,PROGRAM=$PROGRAM," "$2"
        if grep -E '[ ="]/(etc|var|usr/local)/' "$2" | grep -vF "$MACHINE"; then exit 1; fi
        "$@"
        """,
    "id": "echo 0",
    "chgrp": "",
    "chown": "",
    "sync": "",
    "systemctl": """cd "$MACHINE"
        line() { sed -n "s|^$1=/opt/znoded/bin/\\(.*\\)/etc|\\1etc|p" etc/systemd/system/znoded.service; }
        case $1 in
            is-active) test -e journal ;;
            start) $(line ExecStartPre) > journal 2>&1; $(line ExecStart) >> journal 2>&1 < /dev/null & ;;
        esac""",
    "znoded": """[ "$1" = init ] || exec "$PROGRAM" "$@"
        "$PROGRAM" "$@"; sed -i "$PORTS" "$2"/*.toml "$2"/*/*.toml "$2"/prometheus/prometheus.yml""",
}


class Operator:
    """Runs scripts in `home`, with free ports in place of the page's, and ends all that they have started."""

    def __init__(self, home):
        self.home, self._groups = home, []
        self.ports = {port: free_port() for port in (2281, 2380, 2888, 7000, 8080, 9090)}
        (home / "bin").mkdir()
        for name, script in PROGRAMS.items():
            (home / "bin" / name).write_text(f"#!/bin/sh -e\n{script}\n")
            (home / "bin" / name).chmod(0o755)
        self._environment = os.environ | {
            "HOME": str(home),
            "PATH": f"{home}/bin:{os.environ['PATH']}",
            "PROGRAM": str(Path(sys.executable).with_name("znoded")),
            "PORTS": ";".join(rf"s/:{old}\b/:{new}/g" for old, new in self.ports.items()),
            "no_proxy": "*",
        }

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for group in self._groups:
            with suppress(ProcessLookupError):
                os.killpg(group, signal.SIGKILL)

    def local(self, text):
        text = re.sub(r"zk(\d)\.example", r"127.0.0.\1", text)
        return re.sub(r":(\d{4})\b", lambda found: f":{self.ports.get(int(found[1]), found[1])}", text)

    def block(self, words):
        return self.local(next(each for each in re.findall(r"```\w+\n(.*?)```", PAGE, re.DOTALL) if words in each))

    def run(self, script, directory=""):
        """The output of a script, which must succeed."""
        output = self.home / f"output-{len(self._groups)}"
        with output.open("w") as file:
            shell = subprocess.Popen(
                ["bash", "-e", "-o", "pipefail", "-c", self.local(script)],
                cwd=self.home / directory,
                env=self._environment,
                stdout=file,
                stderr=file,
                start_new_session=True,
            )
        self._groups.append(shell.pid)
        with suppress(subprocess.TimeoutExpired):
            shell.wait(180)
        assert shell.returncode == 0, f"{script}\n{output.read_text()}"
        return output.read_text()
