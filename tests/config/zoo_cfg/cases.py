"""A row of the tables of zoo.cfg: ZooKeeper's files, and all that znoded makes of them. It needs `workdir`."""

from dataclasses import dataclass, field

from tests.config.files import written
from tests.config.messages import listed, match
from znoded.config import ConfigError, load_zoo_cfg, parse
from znoded.config.toml_writing import to_toml

PATH = "conf/zoo.cfg"
JAAS = "java.security.auth.login.config"


@dataclass(frozen=True)
class Case:
    """`keys` is the whole configuration, in which None is a default. `notes` and `refused` are for `messages.match`."""

    settings: dict = field(default_factory=dict)
    keys: dict = field(default_factory=dict)
    notes: tuple = ()
    refused: tuple = ()
    files: dict = field(default_factory=dict)
    #: The arguments of `load_zoo_cfg`.
    options: dict = field(default_factory=dict)

    def __call__(self, lines="", keys=None, *, notes=(), refused=(), files=None, **options):
        """Return this case with further lines and their effects. A line replaces an earlier one with its key."""
        return Case(
            self.settings | dict(line.split("=", 1) for line in lines.splitlines()),
            self.keys | (keys or {}) | options.get("overrides", {}),
            (*self.notes, *listed(notes)),
            (*self.refused, *listed(refused)),
            self.files | (files or {}),
            self.options | options,
        )

    def with_jaas(self, text):
        return self(f"{JAAS}=jaas.conf", files={"conf/jaas.conf": text})

    def with_script(self, text):
        return self(files={"conf/java.env": text})

    def written(self):
        return written({PATH: "".join(f"{key}={value}\n" for key, value in self.settings.items()), **self.files})

    def difference(self, *, with_notes=True):
        """Return what the files give if that is not what is expected, and otherwise an empty text."""
        with self.written():
            try:
                config, notes = load_zoo_cfg(PATH, **self.options)
            except ConfigError as error:
                return "" if error.source == PATH and match(error.problems, self.refused) else str(error)
            if self.refused or config != parse({}, {key: each for key, each in self.keys.items() if each is not None}):
                return to_toml(config)
        return f"the notes {notes}" if with_notes and not match(notes, self.notes) else ""


def check(cases, **options):
    wrong = [
        f"{each.settings} {each.files} {each.options}\ngives {found}"
        for each in cases
        if (found := each.difference(**options))
    ]
    assert not wrong, "\n\n".join(wrong)


EMPTY = Case(keys={"tick_ms": 3000, "tree.enforce_quota": False, "admin.optional": True})
NO_PORT = EMPTY("dataDir=data", {"data_dir": "data"})
PLAIN = NO_PORT("clientPort=2182", {"client.listen": ["tcp:2182"]})


def clustered(case):
    """Make it member 5 of three."""
    peers = {f"cluster.members.{n}.peer": f"zk{n}:288{n}" for n in (3, 5, 7)}
    return case(
        "server.3=zk3:2883:3883\nserver.5=zk5:2885:3885\nserver.7=zk7:2887:3887",
        {"member": 5, "cluster.listen": "tcp:2885:interface=zk5", **peers},
        files={"data/myid": "5\n"},
    )


def with_client_stores(case):
    return case(
        "ssl.keyStore.location=own.pem\nssl.trustStore.location=ca.pem",
        {"client.tls.certificate": "own.pem", "client.tls.client_ca": "ca.pem"},
    )


CLUSTER = clustered(PLAIN)
TLS = with_client_stores(PLAIN)("secureClientPort=2282", {"client.tls.listen": ["tcp:2282"]})
QUORUM_STORES = CLUSTER(
    "ssl.quorum.keyStore.location=peer.pem\nssl.quorum.trustStore.location=peer-ca.pem",
    {"cluster.tls.certificate": "peer.pem", "cluster.tls.ca": "peer-ca.pem"},
)
QUORUM_TLS = QUORUM_STORES("sslQuorum=true")
ADMIN_STORE = PLAIN("ssl.quorum.keyStore.location=peer.pem", {"admin.tls.certificate": "peer.pem"})
ADMIN_TLS = ADMIN_STORE(
    "admin.forceHttps=true\nadmin.needClientAuth=true\nssl.quorum.trustStore.location=peer-ca.pem",
    {"admin.tls.client_ca": "peer-ca.pem"},
)
METRICS = PLAIN("metricsProvider.className=org.example.PrometheusMetricsProvider", {"metrics.listen": "tcp:7000"})
USERS = PLAIN.with_jaas('Server { a.B required user_app="one" debug=true; a.C optional user_ops="two"; };')(
    keys={"auth.sasl_users.app": "one", "auth.sasl_users.ops": "two"}
)
