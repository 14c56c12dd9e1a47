"""Fetches jars from Maven Central by their coordinates, once, into the user's cache directory."""

from __future__ import annotations

import fcntl
import hashlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

from bench.server import ServerError

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "znoded-jars"
COPY_GOAL = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies"
TIMEOUT_S = 1800
POM = """\
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>znoded</groupId><artifactId>jars</artifactId><version>0</version><packaging>pom</packaging>
  <dependencies>{}</dependencies>
</project>
"""


def jars(*coordinates: str, without: Sequence[str] = ()) -> Path:
    """Returns a folder with these artifacts and all that they need to run, except each GROUP:ARTIFACT in `without`.

    Where two want different versions of a library, Maven takes the one that is named here.
    """
    exclusions = "".join(f"<exclusion>{_elements(name)}</exclusion>" for name in without)
    dependency = "<dependency>{}<exclusions>{}</exclusions></dependency>"
    pom = POM.format("".join(dependency.format(_elements(each), exclusions) for each in coordinates))
    folder = CACHE / "-".join([*coordinates[0].split(":")[1:], hashlib.sha256(pom.encode()).hexdigest()[:12]])
    if not folder.exists():
        CACHE.mkdir(parents=True, exist_ok=True)
        with (CACHE / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)  # Maven 3.8 does not lock its local repository
            if not folder.exists():
                _fetch(pom, folder)
    return folder


def _elements(coordinates: str) -> str:
    names = "groupId", "artifactId", "version", "classifier"
    return "".join(f"<{name}>{value}</{name}>" for name, value in zip(names, coordinates.split(":"), strict=False))


def _fetch(pom: str, folder: Path) -> None:
    if shutil.which("mvn") is None:
        raise ServerError("no `mvn` on the PATH: install Maven (Debian: maven)")
    with tempfile.TemporaryDirectory(dir=CACHE) as scratch:
        Path(scratch, "pom.xml").write_text(pom)
        options = ["--batch-mode", "--quiet", "--strict-checksums", "-DincludeScope=runtime", "-DoutputDirectory=jars"]
        command = ["mvn", *options, COPY_GOAL]
        run = subprocess.run(command, cwd=scratch, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
        if run.returncode:
            raise ServerError(f"Maven could not fetch {folder.name}:\n{run.stdout}{run.stderr}")
        Path(scratch, "jars").rename(folder)
