"""python -m tests.systems.kubernetes [--short] [ARGUMENTS OF PYTEST]

Needs Linux with iproute2 and util-linux, root or user namespaces, and the programs that `make kubernetes` installs.
Everything runs in new namespaces, which have no route to any other network.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from tests.contract.upgrade.conftest import LAST, python_of
from tests.faults.partitions.network import isolated
from tests.systems.kubernetes.control_plane import PROGRAMS


def main() -> int:
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    if not (PROGRAMS / "kube-apiserver").exists():
        sys.exit(f"{PROGRAMS} has no kube-apiserver: install micromamba, and run `make kubernetes`")
    if subprocess.run(isolated(["true"]), check=False).returncode:
        sys.exit("cannot make namespaces: run this as root, or allow user namespaces")
    arguments = sys.argv[1:]
    if arguments[:1] == ["--short"]:
        arguments[0] = "-k=test_in_short"
    else:
        python_of(LAST)  # it is installed here, where packages can be downloaded
    pytest = [sys.executable, "-m", "pytest", "--override-ini=python_files=check_*.py", str(Path(__file__).parent)]
    return subprocess.run(isolated([*pytest, *arguments]), check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
