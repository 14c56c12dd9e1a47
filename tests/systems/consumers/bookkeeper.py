"""Small bookies on loopback, and servers whose 31-bit ledger ids are nearly used up."""

import struct

from tests.migrate.files.data_dirs import written
from tests.systems.consumers.jvm import output_of, write_properties
from tests.systems.consumers.processes import Processes
from tests.systems.interop.migration.machines import Setup
from znoded.migrate.files.snapshot import write_snapshot
from znoded.testing.ports import free_port

#: A client that is given this sequence number changes to 64-bit ledger ids.
LAST_NUMBER = 2**31 - 1
#: A killed process is replaced only after this time.
SESSION_TIMEOUT_MS = 20_000
BOOKIE = {
    "advertisedAddress": "127.0.0.1",
    "allowLoopback": "true",
    "listeningInterface": "lo",
    "diskUsageThreshold": 0.999,
    "diskUsageWarnThreshold": 0.999,
    "journalPreAllocSizeMB": 1,
    "numHighPriorityWorkerThreads": 2,
    "numReadWorkerThreads": 2,
    "zkTimeout": SESSION_TIMEOUT_MS,
}


class FewIdsLeft(Setup):
    """The servers start from a snapshot in which the next ledger id is `FIRST_ID`. A format would reset it."""

    FIRST_ID = LAST_NUMBER - 20

    def write_files(self, server, servers):
        super().write_files(server, servers)
        created = {b"/": 2, b"/zookeeper": 0, b"/zookeeper/config": 0, b"/zookeeper/quota": 0}
        created |= {b"/ledgers": 2, b"/ledgers/available": 0, b"/ledgers/idgen": self.FIRST_ID}
        # Empty data, and a stored stat whose cversion counts the children ever created.
        nodes = [(path, struct.pack(">i4q3i2q", 0, 1, 1, 0, 0, 0, count, 0, 0, 1)) for path, count in created.items()]
        written(server.data_dir, {"snapshot.1": b"".join(write_snapshot(1, {}, {}, nodes))})


class Bookies(Processes):
    """A bookie's name is its address. `java` starts a command line that has BookKeeper's jars."""

    def __init__(self, start, directory, hosts, java):
        super().__init__(start, directory, hosts)
        self.java = java
        self.metadata_uri = f"zk+hierarchical://{hosts.replace(',', ';')}/ledgers"

    def format(self):
        conf = write_properties(self.directory / "shell.conf", {"metadataServiceUri": self.metadata_uri})
        shell = "org.apache.bookkeeper.bookie.BookieShell", "-conf", conf
        output_of([*self.java, *shell, "metaformat", "-nonInteractive", "-force"], cwd=self.directory)

    def start_bookies(self, count, **settings):
        for port in [free_port() for _ in range(count)]:
            own = {"bookiePort": port, "metadataServiceUri": self.metadata_uri}
            own |= {f"{kind}Directories": self.directory / f"{kind}-{port}" for kind in ("journal", "ledger")}
            conf = write_properties(self.directory / f"bookie-{port}.conf", BOOKIE | own | settings)
            self.start(f"127.0.0.1:{port}", [*self.java, "org.apache.bookkeeper.server.Main", "--conf", conf])
        self.wait_for(lambda: len(self.bookie_sessions()) == count, "the bookies to register")

    def bookie_sessions(self):
        return self.owners("/ledgers/available")

    def ledgers(self, parent="/ledgers"):
        """The metadata of each ledger, by its path. The znodes between are named with digits."""
        found = {}
        for name in self.children(parent):
            if name.isdigit():
                found |= self.ledgers(f"{parent}/{name}")
            elif name.removeprefix("L").isdigit():
                found[f"{parent}/{name}"] = self.data(f"{parent}/{name}")
        return found
