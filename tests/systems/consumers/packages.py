"""Downloads each consumer once into `.cache/consumers`. Nothing is installed on the system, and no service starts."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Callable
from pathlib import Path

from bench import maven
from tests.support.server_process import ROOT

CACHE = ROOT / ".cache" / "consumers"
SOLR = "apache-solr=10.0.0"
SPARK = "org.apache.spark:spark-core_2.13:4.3.0"
ZUUL = "zuul==14.3.0"
TOOZ = "tooz==9.1.0"


def _cached(name: str, install: Callable[[Path], object]) -> Path:
    folder = CACHE / re.sub("=+", "-", name)
    if not (folder / "installed").exists():
        shutil.rmtree(folder, ignore_errors=True)
        CACHE.mkdir(parents=True, exist_ok=True)
        install(folder)
        (folder / "installed").touch()
    return folder


def _run(*command: str | Path, cwd: Path | None = None) -> str:
    return subprocess.run(command, cwd=cwd, check=True, stdout=subprocess.PIPE, text=True).stdout


def solr() -> Path:
    """A conda environment with Solr and its Java."""
    return _cached(SOLR, lambda folder: _run("micromamba", "create", "-qy", "-p", folder, "-c", "conda-forge", SOLR))


def spark_jars() -> Path:
    return maven.jars(SPARK)


def debian(*wanted: str) -> Path:
    """The unpacked files of Debian packages, and of the libraries that this machine lacks for them."""

    def install(folder: Path) -> None:
        folder.mkdir()
        plan = _run("apt-get", "install", "--simulate", "--no-install-recommends", *wanted)
        names = {*wanted, *re.findall(r"^Inst (\S+)", plan, re.MULTILINE)}
        _run("apt-get", "download", *names, cwd=folder)
        for package in folder.glob("*.deb"):
            _run("dpkg", "--extract", package, folder)

    return _cached(wanted[0], install)


def python_project(requirement: str, *pip_arguments: str) -> Path:
    """A project's source with its tests. `.venv` in it has what pip installs there with these arguments."""

    def install(folder: Path) -> None:
        name, version = requirement.split("==")
        _run(sys.executable, "-m", "pip", "download", "-q", "--no-deps", "--no-binary", name, "-d", CACHE, requirement)
        with tarfile.open(CACHE / f"{name}-{version}.tar.gz") as archive:
            archive.extraction_filter = getattr(tarfile, "data_filter", None)
            archive.extractall(CACHE)
        _run(sys.executable, "-m", "venv", folder / ".venv")
        _run(folder / ".venv/bin/pip", "install", "-q", "--no-compile", *pip_arguments, cwd=folder)

    return _cached(requirement, install)
