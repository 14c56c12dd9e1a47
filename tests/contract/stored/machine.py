"""Runs the installer of a directory of `znoded init` on a machine that is a directory, and starts no server."""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.support.bundles import Operator

ETC = "machines/m/etc"
SYSTEMCTL = """#!/bin/sh
case $1 in
    is-active) test -e "$MACHINE/up" ;;
    start) touch "$MACHINE/up" ;;
esac
"""


def install(home: Path, znoded: Path, options: str = "") -> str:
    """Install member 1 of `home`/cluster on `home`/machines/m. Returns the output, which ends with the exit status."""
    with Operator(home) as operator:
        (home / "bin/systemctl").write_text(SYSTEMCTL)
        remote = f"rm -rf member-1; tar -x && sudo sh member-1/install.sh {options}; echo status $?"
        output = operator.run(f"tar -c member-1 | PROGRAM={znoded} ssh m '{remote}'", "cluster")
    shutil.rmtree(home / "bin")
    return output
