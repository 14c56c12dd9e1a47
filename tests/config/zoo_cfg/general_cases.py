"""The settings of limits, directories, servers and listeners, and those without effect."""

from tests.config.files import SUPER_DIGEST
from tests.config.zoo_cfg.cases import CLUSTER, EMPTY, METRICS, NO_PORT, PLAIN, TLS, clustered, with_client_stores

MIB = 1 << 20
_POSITIVE = {
    "globalOutstandingLimit": "limits.outstanding",
    "jute.maxbuffer": "limits.frame_bytes",
    "nio.sessionlessCnxnTimeout": "limits.handshake_timeout_ms",
    "znode.container.checkIntervalMs": "tree.sweep_interval_ms",
}
_PROPERTIES = _POSITIVE | {"maxCnxns": "limits.connections", "fsync.warningthresholdms": "logging.slow_fsync_ms"}
_DECIMAL = {
    "tickTime": "tick_ms",
    "minSessionTimeout": "limits.session_timeout_min_ms",
    "maxSessionTimeout": "limits.session_timeout_max_ms",
    "maxClientCnxns": "limits.connections_per_address",
}
NUMBERS = [
    *(PLAIN(f"{name}=+07100", {key: 7100}) for name, key in _DECIMAL.items()),
    *(PLAIN(f"{name}=0x2000", refused=f"{name}: 0x2000") for name in _DECIMAL),
    *(PLAIN(f"{name}=0x1aB0", {key: 0x1AB0}) for name, key in _PROPERTIES.items()),
    *(PLAIN(f"{name}=4M", notes=f"{name}: 4M") for name in _PROPERTIES),
    *(PLAIN(f"{name}=0", notes=f"{name}: 0") for name in _POSITIVE),
    *(PLAIN(f"maxCnxns={text}", {"limits.connections": 26}) for text in ("26", "+26", "032", "#1a", "0X1A")),
    *(PLAIN(f"maxCnxns={text}", {"limits.connections": 0}) for text in ("0", "-26")),
    *(PLAIN(f"maxClientCnxns={text}", {"limits.connections_per_address": 0}) for text in ("0", "-26")),
    PLAIN("globalOutstandingLimit=1", {"limits.outstanding": 1}),
    PLAIN("minSessionTimeout=-1\nmaxSessionTimeout=-1"),
    PLAIN("minSessionTimeout=0", {"limits.session_timeout_min_ms": 1}),
    PLAIN("minSessionTimeout=-2", {"limits.session_timeout_min_ms": 1}),
    PLAIN("tickTime=100\nminSessionTimeout=2001", refused="minSessionTimeout: 2001 2000"),
    PLAIN("tickTime=0", refused="tickTime: 0"),
    PLAIN("tickTime=200 # fast", refused="tickTime: fast number comment"),
    PLAIN("tickTime=\njute.maxbuffer=10", refused=["tickTime", "jute.maxbuffer: 10"]),
    PLAIN("fsync.warningthresholdms=0", {"logging.slow_fsync_ms": 1}),
    PLAIN("fsync.warningthresholdms=99999999", {"logging.slow_fsync_ms": 3_600_000}),
    *(
        case(f"jute.maxbuffer={limit + more}", {"limits.frame_bytes": limit}, notes=[f"jute.maxbuffer: {limit}"] * more)
        for case, limit in ((PLAIN, 64 * MIB), (CLUSTER, 14 * MIB - 8192))
        for more in (0, 1)
    ),
]

_SWITCHES = {
    "extendedTypesEnabled": "tree.ttl_nodes",
    "enforceQuota": "tree.enforce_quota",
    "readonlymode.enabled": "words.read_only_mode",
}
FEATURES = [
    PLAIN,
    *(PLAIN(f"{name}={text}", {key: text == "True"}) for name, key in _SWITCHES.items() for text in ("True", "yes")),
    PLAIN("reconfigEnabled=TRUE", {"tree.reconfig": True}),
    PLAIN("reconfigEnabled=False"),
    PLAIN("reconfigEnabled=yes", refused="reconfigEnabled: yes true false"),
    PLAIN("znoded.admin.anonymousReads=false", {"admin.anonymous_reads": False}),
    PLAIN("znoded.logging.level=WARNING", {"logging.level": "warn"}),
    PLAIN("znoded.logging.level=warn", overrides={"logging.level": "debug"}),
    PLAIN("4lw.commands.whitelist=*", {"words.allow": ["*"]}),
    PLAIN("4lw.commands.whitelist=", {"words.allow": []}),
    PLAIN(
        "4lw.commands.whitelist=ruok, reqs, ,dump",
        {"words.allow": ["ruok", "dump"]},
        notes="4lw.commands.whitelist: reqs",
    ),
    PLAIN(f"DigestAuthenticationProvider.superDigest={SUPER_DIGEST}", {"auth.super_digest": SUPER_DIGEST}),
    PLAIN("DigestAuthenticationProvider.superDigest="),
    PLAIN("ensembleAuthName=east, west", {"auth.ensemble_names": ["east", "west"]}),
    PLAIN("skipACL=yes", {"auth.skip_acl": True}, notes="skipACL"),
    *(PLAIN(f"skipACL={text}", notes=f"skipACL: {text} yes") for text in ("true", "YES")),
    PLAIN("skipACL=no"),
]

_NO_DIRECTORY = EMPTY("clientPort=2181", {"client.listen": ["tcp:2181"]})
_LOG = PLAIN("dataLogDir=wal", {"log.dir": "wal"})
_ELSEWHERE = {"data_dir": "new"}
_FENCE = "version-2/snapshot.7fffffffffffffff"
DIRECTORIES = [
    _LOG,
    PLAIN("dataLogDir=./data/"),
    PLAIN("dataLogDir="),
    PLAIN("dataDir=", refused="dataDir"),
    _NO_DIRECTORY(refused="dataDir"),
    _NO_DIRECTORY("datadir=data", refused="dataDir: datadir"),
    _NO_DIRECTORY(overrides=_ELSEWHERE),
    PLAIN(overrides=_ELSEWHERE),
    _LOG(overrides={"data_dir": "./data"}),
    PLAIN("dataLogDir=wal", overrides=_ELSEWHERE, notes="dataLogDir"),
    *(
        PLAIN("dataLogDir=wal", overrides=_ELSEWHERE, files={f"{at}/log.1": ""}, notes=["dataLogDir", f"dataDir: {at}"])
        for at in ("data/version-2", "wal/version-2")
    ),
    *(
        _LOG(files={at: ""}, refused=f"dataDir: {at}")
        for at in (f"data/{_FENCE}", f"wal/{_FENCE}", "data/myid.before-znoded")
    ),
    PLAIN(files={"data/myid.before-znoded": "", "data/meta": ""}),
    PLAIN(files={"data/myid.before-znoded": "", "data/meta": ""}, overrides=_ELSEWHERE, refused="dataDir"),
    PLAIN(files={"data/myid.before-znoded": "", "new/meta": ""}, overrides=_ELSEWHERE),
    _LOG("datadir.autocreate=TRUE"),
    PLAIN("datadir.autocreate=false", files={"data/x": ""}),
    PLAIN("datadir.autocreate=false", files={"data/x": ""}, overrides=_ELSEWHERE, refused="datadir.autocreate: new"),
    _LOG("datadir.autocreate=no", refused=["datadir.autocreate: data", "datadir.autocreate: wal"]),
    *(
        PLAIN(f"dataLogDir={path}", {"log.dir": f"./{path}"}, notes="dataLogDir: wal")
        for path in ('"wal"', "wal # SSD", "~/wal", "a/$B/wal")
    ),
    # Earlier releases kept a backslash, and ZooKeeper reads UTF-8 as Latin-1.
    PLAIN(r"dataDir=a\:b", {"data_dir": "a:b"}),
    PLAIN(r"dataDir=a\:b", {"data_dir": r"a\:b"}, files={r"a\:b/meta": ""}, notes=r"dataDir: a\:b"),
    PLAIN(r"dataDir=a\:b", {"data_dir": "a:b"}, files={r"a\:b/meta": "", "a:b/meta": ""}),
    PLAIN("dataDir=é", {"data_dir": "é"}),
    PLAIN(r"dataDir=é\:b", {"data_dir": "Ã©:b"}, files={"Ã©:b/x": ""}, notes="dataDir"),
    PLAIN("dataDir=é", {"data_dir": "Ã©"}, files={"Ã©/x": ""}, notes="dataDir: Ã©"),
    PLAIN("dataDir=é", {"data_dir": "é"}, files={"Ã©/x": "", "é/x": ""}),
]

_ALONE = PLAIN("server.7=zk7:2887:3887", {"member": 7})
_CLUSTER_OF_ONE = {"cluster.members.7.peer": "zk7:2887", "cluster.listen": "tcp:2887:interface=zk7"}
_DYNAMIC = PLAIN("dynamicConfigFile=dynamic\nstandaloneEnabled=false")
SERVERS = [
    CLUSTER,
    CLUSTER(files={"data/meta": "member 5\nincarnation 9\n"}),
    CLUSTER("standaloneEnabled=true\nquorumListenOnAllIPs=false"),
    CLUSTER("standaloneEnabled=no\nquorumListenOnAllIPs=yes", refused=["standaloneEnabled", "quorumListenOnAllIPs"]),
    CLUSTER("quorumListenOnAllIPs=true", {"cluster.listen": "tcp:2885"}),
    CLUSTER("server.5=0.0.0.0:2885:3885", {"cluster.listen": "tcp:2885", "cluster.members.5.peer": "0.0.0.0:2885"}),
    CLUSTER("server.5=[0:0::0]:2885:3885", {"cluster.listen": "tcp:2885", "cluster.members.5.peer": "[::]:2885"}),
    CLUSTER("server.5=:2885:3885", {"cluster.listen": "localhost:2885", "cluster.members.5.peer": "localhost:2885"}),
    CLUSTER("server.7=0.0.0.0:2887:3887", refused="server.7: 0.0.0.0:2887"),
    CLUSTER(
        "server.3=0.0.0.0:23:33\nserver.5=0.0.0.0:25:35\nserver.7=[::]:27:37",
        {"cluster.members.3.peer": "127.0.0.1:23", "cluster.members.5.peer": "127.0.0.1:25"}
        | {"cluster.members.7.peer": "[::1]:27", "cluster.listen": "tcp:25"},
        notes="server.3",
    ),
    PLAIN(
        "server.3=[::]:23:33\nserver.5=[::]:25:35",
        {
            "member": 5,
            "cluster.members.3.peer": "[::1]:23",
            "cluster.members.5.peer": "[::1]:25",
            "cluster.listen": "tcp:25",
        },
        files={"data/myid": "5"},
        notes="server.3",
    ),
    CLUSTER("server.7=zk7:2887:3887:participant;;;"),
    CLUSTER("server.7=zk7:2887:3887:observer|b:1:2", {"cluster.members.7.role": "learner"}, notes="server.7"),
    CLUSTER("server.7=zk7:2887:3887: Observer", {"cluster.members.7.role": "learner"}),
    CLUSTER("server.7=zk7:2887:3887 | b:1:2:observer", {"cluster.members.7.role": "learner"}, notes="server.7"),
    *(
        CLUSTER(f"server.7=zk7:2887:3887;{end}", {"cluster.members.7.client": "zk7:2187"})
        for end in (" 2187", "0.0.0.0:2187", "[0::]:2187;2287")
    ),
    CLUSTER("server.7=zk7:2887:3887;front:2187", {"cluster.members.7.client": "front:2187"}),
    CLUSTER(
        "server.3=zk7:2883:3883;2182\nserver.5=zk5:2885:3885;2182\nserver.7=zk7:2887:3887;localhost:2182",
        {"cluster.members.3.peer": "zk7:2883", "cluster.members.5.client": "zk5:2182"},
        notes=["server.3", "server.7"],
    ),
    *(
        CLUSTER(f"server.7={line}", refused=f"server.7: {line} PEER_PORT")
        for line in ("zk7:1", "zk7:1:2|b", "zk7:1:2:voter", "zk7:1:2;x", "zk7:1:2;3;4;5")
    ),
    CLUSTER("server.5=zk5", refused=["server.5", "myid"]),
    CLUSTER("server.7=zk3:2883:3887", refused="server.7: zk3:2883"),
    CLUSTER("server.x=zk9:2889:3889", refused="server.x"),
    CLUSTER("server.07=zk9:2889:3889", refused="server.7: 7"),
    CLUSTER("server.0=a:1:2\nserver.254=b:3:4", {"cluster.members.0.peer": "a:1", "cluster.members.254.peer": "b:3"}),
    *(CLUSTER("server.255=a:1:2", files={"data/myid": myid}, refused="server.255: 0 254") for myid in ("5", "255")),
    CLUSTER("clientPort=2885", refused="server.5"),
    CLUSTER("znoded.zone.3=2\nznoded.priority.7=0", {"cluster.members.3.zone": "2", "cluster.members.7.priority": 0}),
    CLUSTER("znoded.zone.3=a b\nznoded.priority.7=256", refused=["znoded.zone.3", "znoded.priority.7"]),
    CLUSTER("group.1=3:5:7\nweight.3=1"),
    CLUSTER("group.1=3:5:7\nweight.3=2", refused=["group.1", "weight.3"]),
    *(CLUSTER(files={"data/myid": text}) for text in ("5", "5\r\n", "\ufeff5\n", "\n 05 \n3\n", b"5\n\xe9")),
    *(CLUSTER(files={"data/myid": text}, refused=f"myid: data/myid {text}") for text in ("", "server.5", "5 7")),
    CLUSTER(files={"data/myid": "9"}, refused="myid: 9 3 5 7"),
    CLUSTER("tickTime=often", files={"data/myid": None}, refused=["myid: data/myid", "tickTime"]),
    CLUSTER(files={"data/myid": None}, overrides=_ELSEWHERE, refused="myid: data/myid"),
    CLUSTER(files={"new/myid": "7"}, overrides=_ELSEWHERE),
    CLUSTER(files={"data/myid": None, "new/myid": "5"}, overrides=_ELSEWHERE),
    clustered(_NO_DIRECTORY)(overrides={"data_dir": "data"}),
    _NO_DIRECTORY("server.1=a:1:2\nserver.2=b:1:2", refused="dataDir"),
    _ALONE(notes="server.7: standaloneEnabled=false"),
    _ALONE("server.8=zk8:2888:3888", refused="myid"),
    _ALONE(files={"data/myid/x": ""}, refused="myid"),
    _ALONE("standaloneEnabled=false", _CLUSTER_OF_ONE),
    _ALONE(
        "standaloneEnabled=false\nserver.7=0.0.0.0:27:37",
        {"cluster.members.7.peer": "0.0.0.0:27", "cluster.listen": "tcp:27"},
    ),
    _ALONE(keys=_CLUSTER_OF_ONE, files={"data/meta": "member 7\nincarnation 9\n"}, notes="server.7"),
    PLAIN("server.254=a:1:2", {"member": 254}, notes="server.254"),
    PLAIN("server.255=a:1:2", notes="server.255"),
    PLAIN("initLimit=10\nsyncLimit=5", notes=["initLimit: standalone", "syncLimit: standalone"]),
    _DYNAMIC(refused="dynamicConfigFile: dynamic"),
    _DYNAMIC(files={"dynamic": r"a=\u12"}, refused="dynamicConfigFile: dynamic"),
    _DYNAMIC(files={"dynamic": ""}, refused="dynamicConfigFile: dynamic"),
    _DYNAMIC(files={"dynamic": "version=1"}, refused="standaloneEnabled"),
    _DYNAMIC(
        "server.7=old:1:2",
        {"member": 7, "cluster.dynamic_file": "dynamic", **_CLUSTER_OF_ONE},
        files={"dynamic": "server.7=zk7:2887:3887\nversion=1a"},
        notes="version",
    ),
]


def _own_line(end, published, case=NO_PORT):
    return clustered(case)(f"server.5=zk5:2885:3885;{end}", {"cluster.members.5.client": published})


_STORES = with_client_stores(NO_PORT)
_HOSTS = {"0.0.0.0": "", "::": "", "[::]": "", "::1": "[::1]", "LocalHost": "127.0.0.1", "": "127.0.0.1", "a.b": "a.b"}
CLIENT_PORTS = [
    NO_PORT(keys={"client.listen": ["127.0.0.1:2181"]}, notes="clientPort: 127.0.0.1:2181"),
    NO_PORT("clientPortAddress=a.b", {"client.listen": ["a.b:2181"]}, notes="clientPort: a.b:2181"),
    *(case(overrides={"client.listen": ["tcp:9983"]}) for case in (NO_PORT, PLAIN)),
    *(PLAIN(f"clientPort={port}", {"client.listen": [f"tcp:{port}"]}) for port in (0, 65535)),
    *(PLAIN(f"clientPort={text}", refused=f"clientPort: {text} 65535") for text in ("65536", "-1", "")),
    *(PLAIN(f"clientPortAddress={host}", {"client.listen": [f"{bound}:2182"]}) for host, bound in _HOSTS.items()),
    PLAIN("clientPortAddress=a b", refused="clientPortAddress"),
    *(PLAIN(f"clientPortListenBacklog={n}", {"client.listen": [f"tcp:2182:backlog={n}"]}) for n in (1, 90)),
    PLAIN("clientPortListenBacklog=-1"),
    _own_line("2185", "zk5:2185")(keys={"client.listen": [":2185"]}),
    _own_line("a.b:2185", "a.b:2185")(keys={"client.listen": ["a.b:2185"]}),
    _own_line("a.b:2185", "a.b:2185")("clientPortAddress=0.0.0.0", {"client.listen": ["a.b:2185"]}),
    _own_line("a.b:2185", "a.b:2185")("clientPortAddress=c.d", {"client.listen": ["c.d:2185"]}),
    _own_line("2185", "zk5:2185", PLAIN)(notes="clientPort: 2182 server.5 2185"),
    _own_line("a.b:2185;c.d:2285", "a.b:2185", _STORES)(
        keys={"client.listen": ["a.b:2185"], "client.tls.listen": ["c.d:2285"]}
    ),
    _own_line(";2285", "", _STORES)(
        "secureClientPortAddress=c.d", {"client.listen": [], "client.tls.listen": ["c.d:2285"]}
    ),
    _own_line(" ;2285", "", TLS)(notes="secureClientPort: 2282 server.5 2285"),
    _own_line(";70000", "", _STORES)(refused="server.5"),
    _own_line("2185;2185", "", _STORES)(refused="server.5"),
    _STORES("secureClientPort=2282", {"client.listen": [], "client.tls.listen": [":2282"]}),
    TLS("clientPort=0", {"client.listen": []}),
    TLS("clientPortAddress=a.b", {"client.listen": ["a.b:2182"]}),
    TLS("secureClientPortAddress=c.d", {"client.tls.listen": ["c.d:2282"]}),
    TLS("secureClientPort=2182", refused="secureClientPort"),
    TLS("client.portUnification=true", {"client.tls.port_unification": True}),
    TLS("client.portUnification=false"),
    with_client_stores(PLAIN)(
        "client.portUnification=yes", {"client.tls.port_unification": True, "client.tls.listen": []}
    ),
    PLAIN("secureClientPort=x\nclient.portUnification=true", refused="secureClientPort"),
]

_REQUIRED = {"admin.optional": False}
HTTP_PORTS = [
    PLAIN("admin.enableServer=true", notes="admin.serverAddress: 127.0.0.1 0.0.0.0"),
    PLAIN("admin.enableServer=False", {"admin.listen": "", **_REQUIRED}),
    PLAIN(
        "admin.enableServer=false\nadmin.forceHttps=true", {"admin.listen": "", **_REQUIRED}, notes="admin.forceHttps"
    ),
    PLAIN("admin.serverAddress=0.0.0.0", {"admin.listen": ":8080"}),
    PLAIN("admin.serverPort=0\nadmin.serverAddress=a.b", {"admin.listen": "a.b:0", **_REQUIRED}),
    CLUSTER("admin.serverPort=8082", {"admin.listen": "127.0.0.1:8082"}, notes="admin.serverAddress"),
    *(
        CLUSTER(line, _REQUIRED, overrides={"admin.listen": ":8083"})
        for line in ("", "admin.serverPort=8082", "admin.enableServer=false")
    ),
    PLAIN("admin.serverPort=x\nadmin.serverAddress=a b", refused=["admin.serverPort", "admin.serverAddress"]),
    PLAIN("admin.serverPort=2182", refused="admin.serverPort"),
    METRICS,
    METRICS("metricsProvider.httpPort=0\nmetricsProvider.httpHost=a.b", {"metrics.listen": "a.b:0"}),
    METRICS("metricsProvider.httpPort=2182", refused="metricsProvider.httpPort"),
    PLAIN("metricsProvider.className=org.example.Other", notes="metricsProvider.className"),
]

#: Each with a value that its note names, if there is one.
_IDLE = [
    *(
        "requireClientAuthScheme: ZooKeeper",
        "traceFile: ZooKeeper",
        "auditlog.file: audit.enable",
        "oraclePath: majority",
    ),
    *("java.security.krb5.realm: JAAS", "initLimit: [cluster]", "peerType: role", "znoded.zone.9: server.N"),
    *("localSessionsEnabled", "snapCount: [log]", "autopurge.purgeInterval: [log]", "forceSync"),
    *("allowSaslFailedClients: SASL", "enforce.auth.schemes: enforce.auth.enabled", "client.certReload", "version"),
    *("ssl.protocol: enabledProtocols", "client.secure", "ssl.crl", "secureClientPortAddress"),
    *("admin.commandURL: /commands", "metricsProvider.httpPort: Java", "colour"),
    *(
        "TICKTIME: tickTime",
        "secureClientProt: secureClientPort",
        "sessionRequireClientSaslAuth: sessionRequireClientSASLAuth",
    ),
]
WITHOUT_EFFECT = [CLUSTER("\n".join(f"{each.partition(':')[0]}=1" for each in _IDLE), notes=_IDLE)]

TABLES = {
    "numbers": NUMBERS,
    "features": FEATURES,
    "directories": DIRECTORIES,
    "servers": SERVERS,
    "client ports": CLIENT_PORTS,
    "HTTP ports": HTTP_PORTS,
    "without effect": WITHOUT_EFFECT,
}
