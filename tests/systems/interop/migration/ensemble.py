"""Real ZooKeeper servers on loopback ports: 3.9.5, or the release that ZNODED_ENSEMBLE_VERSION names."""

from __future__ import annotations

import os
import socket
import subprocess
from contextlib import suppress

from bench.server import four_letter_word
from bench.zookeeper import VERSION, server_jars
from tests.support.server_process import free_port
from tests.support.waiting import wait_until

SMALL_JVM = ["-Xmx128m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
DEADLINE_S = 90.0
#: Other numbers than those of a cell's members.
FIRST_ID = 11
SETTINGS = """\
tickTime=2000
initLimit=10
syncLimit=5
maxClientCnxns=0
admin.enableServer=false
4lw.commands.whitelist=*
"""


class OldServer:
    def __init__(self, directory, number):
        self.number = number
        self.directory = directory / f"zookeeper-{number}"
        self.data_dir = self.directory / "data"
        self.zoo_cfg = self.directory / "zoo.cfg"
        self.port, self.quorum_port = free_port(), free_port()
        self.address = f"127.0.0.1:{self.port}"
        self.line = f"server.{number}=127.0.0.1:{self.quorum_port}:{free_port()}"
        self.process = None
        self.data_dir.mkdir(parents=True)
        (self.data_dir / "myid").write_text(f"{number}\n")

    def launch(self, command):
        with (self.directory / "output").open("ab") as log:
            self.process = subprocess.Popen(
                [*command, str(self.zoo_cfg)], cwd=self.directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def kill(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    def serves(self):
        return b"Mode: " in four_letter_word(self.port, b"srvr")

    def follows(self):
        return b"Mode: follower" in four_letter_word(self.port, b"srvr")

    def leads(self):
        """Also without a client port: only the leader's quorum port is open."""
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.quorum_port), 2):
            return True
        return False

    def has_followers(self, count):
        return b"zk_synced_followers\t%d\n" % count in four_letter_word(self.port, b"mntr")


class Ensemble:
    """Servers that end with the block. One alone is standalone."""

    def __init__(self, parts, directory, size=3, flags=()):
        parts.program("mvn", "maven")
        version = os.environ.get("ZNODED_ENSEMBLE_VERSION", VERSION)
        #: 3.4 needs a client port, and Curator 5 does not work with it.
        self.is_3_4 = version.startswith("3.4.")
        libraries = f"{server_jars(version)}/*"
        java = [parts.program("java", "default-jre-headless"), *SMALL_JVM, *flags, "-cp", libraries]
        self.command = [*java, "org.apache.zookeeper.server.quorum.QuorumPeerMain"]
        self.servers = [OldServer(directory, FIRST_ID + place) for place in range(size)]
        self.addresses = ",".join(server.address for server in self.servers)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()

    def launch(self, server, is_open=True):
        """Start a server, with its client port or without."""
        text = f"{SETTINGS}dataDir={server.data_dir}\n"
        if is_open or self.is_3_4:
            text += f"clientPortAddress=127.0.0.1\nclientPort={server.port if is_open else free_port()}\n"
        if len(self.servers) > 1:
            text += "".join(f"{each.line}\n" for each in self.servers)
        server.zoo_cfg.write_text(text)
        server.launch(self.command)

    def start(self):
        for server in self.servers:
            self.launch(server)
        self.wait_until_all_serve()

    def wait_until_all_serve(self):
        wait_until(lambda: all(server.serves() for server in self.servers), "all servers to serve")

    def kill(self):
        for server in self.servers:
            server.kill()

    def leader(self):
        return wait_until(lambda: next(filter(OldServer.leads, self.servers), None), "ZooKeeper's leader")

    def zoo_cfg_with_all_addresses(self):
        """For the cell. The servers share a host here, so one `clientPort` does not describe them all."""
        return SETTINGS + "".join(f"{server.line};{server.address}\n" for server in self.servers)
