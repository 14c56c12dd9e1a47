"""Runs a real ZooKeeper server, to measure beside."""

from __future__ import annotations

import shutil
from pathlib import Path

from bench import maven
from bench.server import LOOPBACK, Server, ServerError

VERSION = "3.9.5"
#: What ZooKeeper's distribution has beside the dependencies in its POM.
BUNDLED = (
    "com.fasterxml.jackson.core:jackson-databind:2.15.2",
    "commons-cli:commons-cli:1.5.0",
    "io.dropwizard.metrics:metrics-core:4.1.12.1",
    "org.eclipse.jetty:jetty-servlet:9.4.58.v20250814",
    "org.slf4j:slf4j-api:2.0.13",
    "org.slf4j:slf4j-simple:2.0.13",
    "org.xerial.snappy:snappy-java:1.1.10.5",
)
OTHER_LOGGERS = ("ch.qos.logback:*", "org.slf4j:slf4j-log4j12")
NOT_MEASURED = "ZooKeeper is not measured: install Java and Maven (Debian: default-jre-headless maven)"
#: What `zkServer.sh` gives.
HEAP_MB = 1000
CONFIGURATION = """\
tickTime=2000
dataDir={data_dir}
clientPort={port}
clientPortAddress={loopback}
maxClientCnxns=0
admin.enableServer=false
4lw.commands.whitelist=srvr,mntr
"""
#: Only Netty serves TLS, and it then serves the plain port too.
TLS_CONFIGURATION = """\
serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
secureClientPort={port}
secureClientPortAddress={loopback}
ssl.clientAuth=need
"""
TLS_STORES = """\
{prefix}.keyStore.location={tls.key_store}
{prefix}.keyStore.type=PEM
{prefix}.trustStore.location={tls.ca}
{prefix}.trustStore.type=PEM
"""


class ZooKeeper(Server):
    """One ZooKeeper server process on the loopback interface.

    It runs with stock settings, except that the admin server is off, that one address may have any number of clients,
    that it answers `mntr` and that only warnings are logged.
    """

    name = "ZooKeeper"
    checkpoint_pattern = "data/version-2/snapshot.*"

    def __init__(self, jars: Path, directory: Path, client_port: int, heap_mb: int = HEAP_MB) -> None:
        super().__init__(directory, client_port)
        self.jars = Path(jars).resolve()
        self._heap_mb = heap_mb

    def prepare(self) -> list[str]:
        self.data_dir.mkdir(exist_ok=True)
        config_path = self.directory / "zoo.cfg"
        config_path.write_text(self.configuration())
        return [
            java(),
            f"-Xmx{self._heap_mb}m",
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
            "-cp",
            f"{self.jars}/*",
            "org.apache.zookeeper.server.quorum.QuorumPeerMain",
            str(config_path),
        ]

    def configuration(self) -> str:
        """The text of its configuration file."""
        text = CONFIGURATION.format(data_dir=self.data_dir, port=self.port, loopback=LOOPBACK)
        if self.tls:
            text += TLS_CONFIGURATION.format(port=self.tls.port, loopback=LOOPBACK)
            text += TLS_STORES.format(prefix="ssl", tls=self.tls)
        return text


def server_jars(version: str = VERSION) -> Path:
    """Returns the folder with the jars of a ZooKeeper server. It logs to standard error."""
    return maven.jars(f"org.apache.zookeeper:zookeeper:{version}", *BUNDLED, without=OTHER_LOGGERS)


def can_run_zookeeper() -> bool:
    """Returns whether Java and Maven are installed."""
    return all(map(shutil.which, ("java", "mvn")))


def java() -> str:
    """The path of the Java launcher."""
    found = shutil.which("java")
    if found is None:
        raise ServerError("no `java` on the PATH: install a Java 17 runtime (Debian: openjdk-17-jre-headless)")
    return found
