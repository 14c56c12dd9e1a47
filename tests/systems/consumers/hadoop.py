"""Runs Hadoop's daemons on loopback, and writes to them by their REST interfaces."""

import json
import shutil
import signal
from xml.sax.saxutils import escape

from kazoo.security import make_digest_acl_credential

from bench import maven
from tests.systems.consumers.jvm import java, output_of
from tests.systems.consumers.web import eventually, fetch
from znoded.testing.ports import free_port

VERSION = "3.4.2"
ARTIFACTS = ("hdfs", "hdfs-client", "common", "yarn-server-resourcemanager", "yarn-server-timelineservice")
NODES = ("one", "two")
USER = "user.name=tester"
LOG4J = """\
log4j.rootLogger=INFO,out
log4j.appender.out=org.apache.log4j.ConsoleAppender
log4j.appender.out.layout=org.apache.log4j.PatternLayout
log4j.appender.out.layout.ConversionPattern=%d %p %c{1}: %m%n
"""


def other(node):
    return NODES[1 - NODES.index(node)]


def free_address():
    return f"127.0.0.1:{free_port()}"


class Pair:
    """An active and a standby daemon. They share their configuration files, in which `${node}` is the own name."""

    def __init__(self, start, folder):
        self._start, self._folder = start, folder
        self._jars = maven.jars(*(f"org.apache.hadoop:hadoop-{name}:{VERSION}" for name in ARTIFACTS))
        self.web_ports = {node: free_port() for node in NODES}
        self.processes = {}
        (folder / "conf").mkdir()
        (folder / "conf/log4j.properties").write_text(LOG4J)
        self._configure(
            "core-site",
            {"hadoop.tmp.dir": f"{folder}/${{node}}", "hadoop.user.group.static.mapping.overrides": "tester="},
        )

    def active(self, nodes=NODES):
        """Waits until one of `nodes` says that it is active."""

        def find():
            assert [node for node in nodes if self.processes[node].poll() is not None] == []
            return next((node for node in nodes if self.state(node) == "active"), None)

        return eventually(find)

    def log(self, name):
        return (self._folder / f"{name}.log").read_text(errors="replace")

    def pause(self, name):
        self.processes[name].send_signal(signal.SIGSTOP)

    def resume(self, name):
        self.processes[name].send_signal(signal.SIGCONT)

    def _configure(self, name, settings):
        row = "<property><name>{}</name><value>{}</value></property>\n"
        rows = "".join(row.format(key, escape(str(value))) for key, value in settings.items())
        (self._folder / f"conf/{name}.xml").write_text(f"<configuration>\n{rows}</configuration>\n")

    def _command(self, node, main_class, *arguments):
        flags = f"-Dnode={node}", f"-Djava.io.tmpdir={self._folder}", "--add-opens=java.base/java.lang=ALL-UNNAMED"
        launcher = java(self._jars, *flags, folders=[self._folder / "conf"])
        return [*launcher, f"org.apache.hadoop.{main_class}", *arguments]

    def _launch(self, name, node, main_class):
        self.processes[name] = self._start(name, self._command(node, main_class))


class Hdfs(Pair):
    """Two NameNodes, each with its failover controller `zkfc-NODE`, and one JournalNode."""

    NAME_NODE, CONTROLLER = "hdfs.server.namenode.NameNode", "hdfs.tools.DFSZKFailoverController"

    def __init__(self, start, folder, hosts):
        super().__init__(start, folder)
        journal, journal_web_port = free_address(), free_port()
        settings = {
            "fs.defaultFS": "hdfs://ns",
            "dfs.nameservices": "ns",
            "dfs.ha.namenodes.ns": ",".join(NODES),
            "dfs.ha.namenode.id": "${node}",
            "dfs.permissions.enabled": "false",
            "dfs.namenode.shared.edits.dir": f"qjournal://{journal}/ns",
            "dfs.journalnode.edits.dir": folder / "journal",
            "dfs.journalnode.enable.sync": "false",
            "dfs.journalnode.rpc-address": journal,
            "dfs.journalnode.http-address": f"127.0.0.1:{journal_web_port}",
            "dfs.ha.automatic-failover.enabled": "true",
            "dfs.ha.fencing.methods": "shell(true)",  # leaves the fencing to the JournalNode's epoch
            "ha.zookeeper.quorum": hosts,
            "ha.zookeeper.auth": "digest:zkfc:secret",
            "ha.zookeeper.acl": f"digest:{make_digest_acl_credential('zkfc', 'secret')}:rwcda",
        }
        for node in NODES:
            settings[f"dfs.namenode.rpc-address.ns.{node}"] = free_address()
            settings[f"dfs.namenode.http-address.ns.{node}"] = f"127.0.0.1:{self.web_ports[node]}"
            settings[f"dfs.ha.zkfc.port.ns.{node}"] = free_port()
        self._configure("hdfs-site", settings)
        for name in ("hdfs", "journal"):  # for the web pages, which are in Hadoop's distribution and not in its jars
            (folder / "conf/webapps" / name).mkdir(parents=True)

        first, second = NODES
        self._launch("journal", "journal", "hdfs.qjournal.server.JournalNode")
        output_of(self._command(first, self.CONTROLLER, "-formatZK", "-nonInteractive"))
        eventually(lambda: fetch(journal_web_port, "/jmx"))
        output_of(self._command(first, self.NAME_NODE, "-format", "-nonInteractive"))
        shutil.copytree(folder / first, folder / second)
        for node in NODES:
            self.launch(node)
            self._launch(f"zkfc-{node}", node, self.CONTROLLER)

    def launch(self, node):
        self._launch(node, node, self.NAME_NODE)

    def state(self, node):
        beans = json.loads(fetch(self.web_ports[node], "/jmx?qry=Hadoop:service=NameNode,name=NameNodeStatus"))["beans"]
        return beans and beans[0]["State"]

    def make_directory(self, node, name):
        return json.loads(fetch(self.web_ports[node], f"/webhdfs/v1/{name}?op=MKDIRS&{USER}", method="PUT"))["boolean"]

    def directories(self, node):
        listing = json.loads(fetch(self.web_ports[node], f"/webhdfs/v1/?op=LISTSTATUS&{USER}"))
        return {each["pathSuffix"] for each in listing["FileStatuses"]["FileStatus"]}


class Yarn(Pair):
    """Two ResourceManagers. There is no NodeManager, so an application stays ACCEPTED until it is killed."""

    def __init__(self, start, folder, hosts):
        super().__init__(start, folder)
        settings = {
            "cluster-id": "yarn",
            "ha.enabled": "true",
            "ha.rm-ids": ",".join(NODES),
            "ha.id": "${node}",
            "recovery.enabled": "true",
            "store.class": "org.apache.hadoop.yarn.server.resourcemanager.recovery.ZKRMStateStore",
        }
        for node in NODES:
            settings[f"hostname.{node}"] = "127.0.0.1"
            settings[f"webapp.address.{node}"] = f"127.0.0.1:{self.web_ports[node]}"
            for listener in ("address", "scheduler.address", "resource-tracker.address", "admin.address"):
                settings[f"{listener}.{node}"] = free_address()
        settings = {f"yarn.resourcemanager.{key}": value for key, value in settings.items()}
        self._configure("yarn-site", settings | {"hadoop.zk.address": hosts})
        root = "yarn.scheduler.capacity.root"
        self._configure("capacity-scheduler", {f"{root}.queues": "default", f"{root}.default.capacity": 100})
        for node in NODES:
            self._launch(node, node, "yarn.server.resourcemanager.ResourceManager")

    def state(self, node):
        return self._ask(node, "info")["clusterInfo"]["haState"].lower()

    def new_id(self, node):
        return self._ask(node, "apps/new-application", {})["application-id"]

    def submit(self, node, application):
        """Returns before the application is stored. It is acknowledged when its state is ACCEPTED."""
        container = {"am-container-spec": {"commands": {"command": "true"}}, "resource": {"memory": 1024, "vCores": 1}}
        self._ask(node, "apps", {"application-id": application, "queue": "default", **container})

    def kill(self, node, application):
        self._ask(node, f"apps/{application}/state", {"state": "KILLED"}, "PUT")

    def applications(self, node):
        """The state of each application, by its id."""
        return {each["id"]: each["state"] for each in (self._ask(node, "apps")["apps"] or {}).get("app", [])}

    def _ask(self, node, path, body=None, method=None):
        text = None if body is None else json.dumps(body)
        response = fetch(self.web_ports[node], f"/ws/v1/cluster/{path}?{USER}", text, "application/json", method)
        return response and json.loads(response)
