"""Each library's cluster, and the command of a process with its workers."""

from __future__ import annotations

import argparse
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from bench import maven, zookeeper
from bench.cell import Cluster, znoded_cell, zookeeper_cell
from bench.server import LOOPBACK, REPOSITORY, ServerError
from znoded.testing.ports import free_port

#: The name of each library in the options, and in the table.
TITLES = {"kazoo": "Kazoo", "asyncio": "asyncio", "java": "Java", "helix": "Helix"}
ON_JVM = ("java", "helix")
HELIX = "org.apache.helix:helix-core:2.0.1"
CURATOR = "org.apache.curator:curator-recipes:5.9.0"
#: Both sides get the same ZooKeeper client and logger.
COMMON_JARS = (
    f"org.apache.zookeeper:zookeeper:{zookeeper.VERSION}",
    "org.slf4j:slf4j-api:2.0.13",
    "org.slf4j:slf4j-simple:2.0.13",
)
JVM_FLAGS = ("-Xmx512m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error")


def can_run_java() -> bool:
    return zookeeper.can_run_zookeeper() and shutil.which("javac") is not None


@contextmanager
def running(library: str, directory: Path, options: argparse.Namespace) -> Iterator[tuple[Cluster, list[str]]]:
    """Run a new cluster for `library`. Yield it, and the command of a process with workers."""
    ports = iter(free_port, None)
    if library == "helix":
        cluster = zookeeper_cell(zookeeper.server_jars(), directory, ports)
    else:
        cluster = znoded_cell(directory, ports)
    hosts = cluster.hosts
    if library == "asyncio":
        addresses = [f"{LOOPBACK}:{next(ports)}" for _ in cluster]
        for member, address in zip(cluster, addresses, strict=True):
            member.arguments = ["--api", address]
        hosts = ",".join(addresses)
    arguments = [hosts, str(options.shards), str(round(options.session_timeout * 1000))]
    if library == "helix":
        command = [*_compile("HelixWorkers", HELIX, directory), *arguments, str(options.workers)]
    elif library == "java":
        command = [*_compile("CuratorWorkers", CURATOR, directory), *arguments]
    else:
        command = [sys.executable, "-m", "bench.shards.workers", library, *arguments]
    with cluster:
        yield cluster, command


def _compile(main_class: str, artifact: str, directory: Path) -> list[str]:
    """Compile a class of this folder, with what it uses of znoded's Java library, and return the command to run it."""
    jars = maven.jars(artifact, *COMMON_JARS, without=(*zookeeper.OTHER_LOGGERS, "org.apache.logging.log4j:*"))
    here, classes = Path(__file__).parent, directory / "classes"
    paths = ["-cp", f"{jars}/*", "-sourcepath", f"{here}:{REPOSITORY / 'java/src/main/java'}", "-d", str(classes)]
    command = ["javac", "-nowarn", "-proc:none", *paths, str(here / f"{main_class}.java")]
    run = subprocess.run(command, capture_output=True, text=True, check=False)
    if run.returncode:
        raise ServerError(f"javac could not compile {main_class}:\n{run.stdout}{run.stderr}")
    return [zookeeper.java(), *JVM_FLAGS, "-cp", f"{classes}:{jars}/*", main_class]
