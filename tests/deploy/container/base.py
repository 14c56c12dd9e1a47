"""`python -m tests.deploy.container.base` fetches what `make containers` needs: a Debian from debootstrap, and wheels.

The checks themselves have no network. The Debian packages that they install are in the base's cache.
"""

from __future__ import annotations

import configparser
import re
import shutil
import subprocess
import sys
import tarfile
import tomllib
from collections.abc import Iterator
from contextlib import suppress

from tests.support.server_process import ROOT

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
    """Kerberos' libraries come as sources, with the wheels that their builds ask for."""
    setup = configparser.ConfigParser()
    setup.read(ROOT / "setup.cfg")
    extras = setup["options.extras_require"]
    download = [sys.executable, "-m", "pip", "download", f"--dest={WHEELS}", f"--constraint={ROOT}/constraints.txt"]
    run(*download, "--no-deps", "--no-binary=gssapi,pykerberos,pure-sasl", *extras["kerberos"].split())
    wanted = f"{setup['options']['install_requires']}\n{extras['backup']}".splitlines()
    wanted += ["setuptools", "wheel", "decorator", *_build_requirements()]  # gssapi imports decorator
    run(*download, "--only-binary=:all:", f"--python-version={PYTHON}", *filter(None, wanted))


def _build_requirements() -> Iterator[str]:
    for path in WHEELS.glob("*.tar.gz"):
        with tarfile.open(path) as sources, suppress(KeyError):
            project = sources.extractfile(f"{path.name.removesuffix('.tar.gz')}/pyproject.toml")
            yield from tomllib.load(project)["build-system"]["requires"]


if __name__ == "__main__":
    CACHE.mkdir(parents=True, exist_ok=True)
    if not BASE.exists():
        _make_base()
    _download_wheels()
