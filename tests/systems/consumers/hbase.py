"""A distributed HBase on loopback and on the local file system, and what it keeps in ZooKeeper."""

import re
from contextlib import contextmanager
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError
from kazoo.retry import KazooRetry

from bench.maven import jars
from tests.support.waiting import wait_until
from tests.systems.consumers.jvm import Load, java, output_of
from znoded.testing.ports import free_port

SERVER = "org.apache.hbase:hbase-server:2.6.4-hadoop3"
PACKAGE = "org.apache.hadoop.hbase"
TIMEOUT_S = 600
OPENED = ("java.lang", "java.lang.reflect", "java.nio", "java.util", "jdk.internal.misc", "sun.nio.ch")
SETTINGS = {
    "hbase.cluster.distributed": "true",
    "hbase.master.hostname": "localhost",
    "hbase.unsafe.regionserver.hostname": "localhost",
    **{f"hbase.{role}.ipc.address": "127.0.0.1" for role in ("master", "regionserver")},
    **{f"hbase.{role}.port": "${port}" for role in ("master", "regionserver")},
    **{f"hbase.{role}.info.port": -1 for role in ("master", "regionserver")},
    # The default local file system buffers for its checksums, so a killed region server would lose the end of its WAL.
    "fs.file.impl": "org.apache.hadoop.fs.RawLocalFileSystem",
    "hbase.wal.provider": "filesystem",
    "hbase.client.retries.number": 60,  # the default gives up after about two minutes, too soon for a busy machine
    "hbase.regionserver.handler.count": 4,
}
LOGGING = """\
log4j.rootLogger=INFO,console
log4j.appender.console=org.apache.log4j.ConsoleAppender
log4j.appender.console.layout=org.apache.log4j.PatternLayout
log4j.appender.console.layout.ConversionPattern=%d %p [%t] %c{2}: %m%n
"""


class HBase:
    """`servers` holds the processes that should be running, by their ports."""

    def __init__(self, start, directory, client, settings):
        self._start, self._directory, self._client = start, directory, client
        self.servers = {}
        folder = directory / "conf"
        folder.mkdir()
        settings = SETTINGS | {"hbase.rootdir": (directory / "root").as_uri(), "hbase.tmp.dir": directory} | settings
        properties = (f"<property><name>{name}</name><value>{settings[name]}</value></property>" for name in settings)
        (folder / "hbase-site.xml").write_text(f"<configuration>{''.join(properties)}</configuration>")
        (folder / "log4j.properties").write_text(LOGGING)
        flags = [f"--add-opens=java.base/{name}=ALL-UNNAMED" for name in OPENED]
        self._java = java(jars(SERVER), *flags, f"-Djava.io.tmpdir={directory}", folders=[folder])

    def start_server(self, main_class):
        port = free_port()
        command = [*self._java, f"-Dport={port}", f"{PACKAGE}.{main_class}", "start"]
        self.servers[port] = self._start(f"hbase-{port}", command)

    def start_load(self):
        process = self._start("load", [*self._java, Path(__file__).with_name("HBaseLoad.java")])
        load = Load(process, self._directory / "load.log", ("put", "connect"))
        load.goes_on("its start")
        return load

    def tool(self, *arguments):
        return output_of([*self._java, *arguments], cwd=self._directory)

    def log(self, port):
        return (self._directory / f"hbase-{port}.log").read_text(errors="replace")

    def kill(self, port):
        self.servers.pop(port).kill()

    def wait_for(self, condition, what):
        """Fails as soon as a server has ended. Znodes may vanish while `condition` reads them."""

        def holds():
            for port, process in self.servers.items():
                assert process.poll() is None, self.log(port)[-10_000:]
            return condition()

        return wait_until(holds, what, timeout_s=TIMEOUT_S, ignoring=NoNodeError, min_pause_s=0.5)

    def port_in(self, path):
        """The port of the server that a znode names. Its protocol buffer has the host, and the port as a varint."""
        data, _ = self._client.retry(self._client.get, path)
        varint = re.search(rb"localhost\x10([\x80-\xff]*[\x00-\x7f])", data)[1]
        return sum((byte & 0x7F) << 7 * place for place, byte in enumerate(varint))

    def sessions(self):
        """The session that owns each server's ephemeral znode, by the server's port."""
        paths = {self.port_in("/hbase/master"): "/hbase/master"}
        paths |= self._paths_by_port("/hbase/backup-masters") | self._paths_by_port("/hbase/rs")
        return {port: self._stat(path).ephemeralOwner for port, path in paths.items()}

    def replication_queues(self):
        """The zxid of the last write to a WAL position, by the port of the region server that owns the queues."""
        return {
            port: max((self._stat(wal).mzxid for queue in self._paths(path) for wal in self._paths(queue)), default=0)
            for port, path in self._paths_by_port("/hbase/replication/rs").items()
        }

    def _stat(self, path):
        return self._client.retry(self._client.get, path)[1]

    def _paths(self, parent):
        return [f"{parent}/{name}" for name in self._client.retry(self._client.get_children, parent)]

    def _paths_by_port(self, parent):
        return {int(path.split(",")[1]): path for path in self._paths(parent)}


@contextmanager
def running_hbase(start, directory, hosts, settings):
    """Two masters and two region servers, each with its ephemeral znode."""
    retry = KazooRetry(max_tries=-1, max_delay=1, deadline=TIMEOUT_S)
    client = KazooClient(hosts, timeout=30, connection_retry=retry.copy(), command_retry=retry)
    client.start(TIMEOUT_S)
    try:
        hbase = HBase(start, directory, client, {"hbase.zookeeper.quorum": hosts} | settings)
        for main_class in 2 * ["master.HMaster", "regionserver.HRegionServer"]:
            hbase.start_server(main_class)
        hbase.wait_for(lambda: hbase.sessions().keys() == hbase.servers.keys(), "every server's znode")
        active = hbase.port_in("/hbase/master")
        hbase.wait_for(lambda: "Master has completed initialization" in hbase.log(active), "the master to start")
        yield hbase
    finally:
        client.stop()
        client.close()
