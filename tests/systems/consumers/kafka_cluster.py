"""Three Kafka brokers below a chroot, Kafka's own tools, and the settings that protect its ZooKeeper."""

import json
import ssl
from pathlib import Path

from kazoo.exceptions import NoNodeError

from bench import maven
from tests.support.waiting import wait_until
from tests.systems.consumers.jvm import Load, java, output_of, write_properties
from tests.systems.interop.migration.machines import Setup
from tests.systems.interop.migration.workload import connect, disconnect
from znoded.testing.certificates import make_certificates
from znoded.testing.ports import free_port

VERSION = "3.9.2"
CHROOT = "/apps/kafka"
BROKERS = (1, 2, 3)
TIMEOUT_S = 300
LOGGING = """\
log4j.rootLogger=INFO, out
log4j.appender.out=org.apache.log4j.ConsoleAppender
log4j.appender.out.target=System.err
log4j.appender.out.layout=org.apache.log4j.PatternLayout
log4j.appender.out.layout.ConversionPattern=%d %p %c{1} %m%n
log4j.logger.state.change.logger=WARN
"""
SMALL_BROKER = {
    "background.threads": 2,
    "log.cleaner.dedupe.buffer.size": 2**21,
    "log.index.size.max.bytes": 2**16,
    "num.io.threads": 2,
    "num.network.threads": 1,
}
LOGIN = "org.apache.zookeeper.server.auth.DigestLoginModule required"


class Open(Setup):
    """No logins. `kafka_flags` and `kafka_settings` are for the brokers, and `owner` is the id in their ACLs."""

    owner = ("world", "anyone")

    def __init__(self, directory):
        super().__init__(unsupervised=0)
        self.kafka_flags, self.kafka_settings = [], {}


class Sasl(Open):
    owner = ("sasl", "kafka")

    def __init__(self, directory):
        super().__init__(directory)
        jaas = directory / "jaas.conf"
        jaas.write_text(
            f'Server {{ {LOGIN} user_kafka="secret"; }};\nClient {{ {LOGIN} username="kafka" password="secret"; }};\n'
        )
        self.server_flags = self.kafka_flags = [f"-Djava.security.auth.login.config={jaas}"]
        self.kafka_settings = {"zookeeper.set.acl": "true"}

    def settings(self, server, servers):
        (server.directory / "java.env").write_text(f'KAFKA_OPTS="{self.server_flags[0]}"\n')
        provider = "authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
        return f"{super().settings(server, servers)}{provider}\nfips-mode=false\n"


class MutualTls(Open):
    """No plain port. The test's own client has the servers' certificate, so it is not the owner."""

    owner = ("x509", "CN=client")

    def __init__(self, directory):
        super().__init__(directory)
        made = make_certificates(directory)
        self._ca, self._key, client_key = directory / "ca.pem", directory / "server.pem", directory / "client.pem"
        self._ca.write_bytes(made.ca_certificate.read_bytes())
        self._key.write_bytes(made.server_key.read_bytes() + made.server_certificate.read_bytes())
        client_key.write_bytes(made.client_key.read_bytes() + made.client_certificate.read_bytes())
        self.kazoo_options = {"use_ssl": True, "ca": str(self._ca), "certfile": str(self._key)}
        self.kazoo_options["keyfile"] = str(self._key)
        self.kafka_settings = {
            "zookeeper.set.acl": "true",
            "zookeeper.ssl.client.enable": "true",
            "zookeeper.clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty",
            "zookeeper.ssl.keystore.location": client_key,
            "zookeeper.ssl.truststore.location": self._ca,
        }

    def settings(self, server, servers):
        lines = [
            f"secureClientPort={server.port}",
            "secureClientPortAddress=127.0.0.1",
            "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
            "authProvider.x509=org.apache.zookeeper.server.auth.X509AuthenticationProvider",
            "ssl.enabledProtocols=TLSv1.2,TLSv1.3",  # Kafka asks for 1.2
            f"ssl.keyStore.location={self._key}",
            f"ssl.trustStore.location={self._ca}",
        ]
        return "\n".join([*lines, *(each.line for each in servers)])

    def wrap(self, connection):
        context = ssl.create_default_context(cafile=self._ca)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        context.load_cert_chain(self._key)
        return context.wrap_socket(connection, server_hostname="localhost")


class Kafka:
    """Brokers that run within the block. `znodes` is a Kazoo client in their chroot."""

    def __init__(self, start, directory, hosts, setup):
        self._start, self._directory, self._hosts, self._setup = start, directory, hosts, setup
        self.connect = f"{hosts}{CHROOT}"
        self.processes = {}
        self._ports = {number: free_port() for number in BROKERS}
        self._bootstrap = ",".join(f"127.0.0.1:{port}" for port in self._ports.values())
        self._jars = maven.jars(f"org.apache.kafka:kafka_2.13:{VERSION}", f"org.apache.kafka:kafka-tools:{VERSION}")
        (directory / "log4j.properties").write_text(LOGGING)
        self._java = java(self._jars, *setup.kafka_flags, folders=[directory])
        self.zookeeper_settings = {"zookeeper.connect": self.connect, **setup.kafka_settings}

    def __enter__(self):
        for number in BROKERS:
            self.start_broker(number)
        self.znodes = connect(self._hosts, **self._setup.kazoo_options)
        self.znodes.chroot = CHROOT  # the brokers have yet to create it
        return self

    def __exit__(self, *_):
        disconnect(self.znodes)

    def write_properties(self, name, settings):
        return write_properties(self._directory / f"{name}.properties", settings)

    def server_properties(self, number, settings):
        own = {"log.dirs": self._directory / f"kafka-{number}"}
        return self.write_properties(f"kafka-{number}", SMALL_BROKER | own | self.zookeeper_settings | settings)

    def start_server(self, number, settings):
        command = [*self._java, "kafka.Kafka", self.server_properties(number, settings)]
        self.processes[number] = self._start(f"kafka-{number}", command)

    def start_broker(self, number, settings=()):
        listeners = f"PLAINTEXT://127.0.0.1:{self._ports[number]}"
        self.start_server(number, {"broker.id": number, "listeners": listeners, **dict(settings)})

    def stop(self, number):
        self.processes[number].terminate()
        self.processes[number].wait(TIMEOUT_S)

    def log(self, number):
        return (self._directory / f"kafka-{number}.log").read_text(errors="replace")

    def wait_until(self, condition, what):
        return wait_until(condition, what, timeout_s=TIMEOUT_S, ignoring=NoNodeError, min_pause_s=0.5)

    def read(self, path):
        return json.loads(self.znodes.retry(self.znodes.get, path)[0])

    def sessions(self):
        """Waits until all brokers are registered, and returns the session of each."""

        def registered():
            assert all(process.poll() is None for process in self.processes.values())
            stats = {number: self.znodes.retry(self.znodes.get, f"/brokers/ids/{number}")[1] for number in BROKERS}
            return {number: stat.ephemeralOwner for number, stat in stats.items()}

        return self.wait_until(registered, "all brokers to register")

    def controller(self, other_than=None):
        def elected():
            number = self.read("/controller")["brokerid"]
            return number != other_than and number

        return self.wait_until(elected, "a controller")

    def run(self, main_class, *arguments):
        return output_of([*self._java, main_class, *arguments])

    def admin(self, main_class, *arguments):
        return self.run(main_class, "--bootstrap-server", self._bootstrap, *arguments)

    def topics(self, *arguments):
        return self.admin("org.apache.kafka.tools.TopicCommand", *arguments)

    def wait_until_in_sync(self):
        self.wait_until(
            lambda: not self.topics("--describe", "--topic", "records", "--under-replicated-partitions").strip(),
            "all replicas to catch up",
        )

    def start_load(self):
        self.sessions()
        replicas = "--replica-assignment", "1:2:3,2:3:1,3:1:2", "--config", "min.insync.replicas=2"
        self.topics("--create", "--topic", "records", *replicas)
        command = [*java(self._jars, folders=[self._directory]), Path(__file__).with_name("KafkaLoad.java")]
        load = Load(self._start("load", [*command, self._bootstrap]), self._directory / "load.log", ["record", "topic"])
        load.goes_on("the start")
        return load
