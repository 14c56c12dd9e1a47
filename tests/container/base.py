"""`python -m tests.container.base` fetches what `make containers` needs: a Debian from debootstrap, and wheels.

The checks themselves have no network. The Debian packages that they install are in the base's cache.
"""

from __future__ import annotations

import configparser
import re
import shutil
import subprocess
import sys

from tests.server_process import ROOT

#: Kept between runs. Delete it to get newer packages.
CACHE = (ROOT / ".cache" / "containers").resolve()
BASE, WHEELS = CACHE / "base", CACHE / "wheels"
DOCKERFILE = ROOT / "conf" / "znoded.Dockerfile"
SUITE, PYTHON = "bookworm", "3.11"
#: For the machine that boots the unit.
SYSTEMD_PACKAGES = ["systemd", "systemd-sysv", "procps"]


def run(*command: object) -> str:
    """The output of a command that has to succeed."""
    done = subprocess.run(list(map(str, command)), stdin=subprocess.DEVNULL, capture_output=True, text=True)
    assert done.returncode == 0, f"{command} failed:\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
    return done.stdout.strip()


def _make_base() -> None:
    packages = " ".join(re.findall(r"--no-install-recommends ([a-z0-9 -]+)", DOCKERFILE.read_text())).split()
    root = CACHE / "unfinished"
    shutil.rmtree(root, ignore_errors=True)
    run("debootstrap", "--variant=minbase", SUITE, root)
    (root / "etc/apt/apt.conf.d/no-retries").write_text('Acquire::Retries "0";\n')
    apt = ["chroot", root, "apt-get", "--yes", "--no-install-recommends"]
    run(*apt, "clean")
    run(*apt, "update")
    run(*apt, "install", "--download-only", *packages, *SYSTEMD_PACKAGES)
    # The Dockerfile removes the lists, and cannot fetch them again.
    (root / "var/lib/apt/lists").rename(root / "var/lib/apt/kept")
    (root / "etc/apt/apt.conf.d/kept-lists").write_text('Dir::State::Lists "kept/";\n')
    (root / "etc/pip.conf").write_text("[global]\nno-index = true\nfind-links = /mnt\n")
    root.rename(BASE)


def _download_wheels() -> None:
    setup = configparser.ConfigParser()
    setup.read(ROOT / "setup.cfg")
    wanted = f"{setup['options']['install_requires']}\n{setup['options.extras_require']['backup']}".splitlines()
    pip = [sys.executable, "-m", "pip", "download", "--only-binary=:all:", f"--python-version={PYTHON}"]
    run(*pip, f"--dest={WHEELS}", "setuptools", "wheel", *filter(None, wanted))


if __name__ == "__main__":
    CACHE.mkdir(parents=True, exist_ok=True)
    if not BASE.exists():
        _make_base()
    _download_wheels()
