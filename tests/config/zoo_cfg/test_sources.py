"""Where settings come from: zoo.cfg, scripts, the environment and a running JVM; and which of them counts."""

from dataclasses import replace
from itertools import pairwise

import pytest

from tests.config.files import FILES
from tests.config.zoo_cfg.cases import ADMIN_STORE, ADMIN_TLS, CLUSTER, JAAS, PATH, PLAIN, QUORUM_TLS, TLS, USERS, check
from znoded.config import ConfigError, load_zoo_cfg
from znoded.config.zoo_cfg import Jvm, sources
from znoded.config.zoo_cfg.sasl import jaas_file

pytestmark = pytest.mark.usefixtures("workdir")
#: In the order of the server's command line.
VARIABLES = [
    *("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "JAVA_OPTS", "KAFKA_HEAP_OPTS", "KAFKA_JVM_PERFORMANCE_OPTS"),
    *("KAFKA_GC_LOG_OPTS", "KAFKA_JMX_OPTS", "KAFKA_LOG4J_OPTS", "KAFKA_OPTS", "EXTRA_ARGS", "PULSAR_EXTRA_OPTS"),
    *("SERVER_JVMFLAGS", "JVMFLAGS", "_JAVA_OPTIONS"),
]
FLAG, OTHER_FLAG = "-Dzookeeper.maxCnxns=70", "-Dzookeeper.maxCnxns=30"
APPLIED = PLAIN(keys={"limits.connections": 70})
IN_SCRIPT = "(in conf/java.env)"
#: Each with the settings among which it would open something.
LOOSENING = {
    "skipACL=yes": PLAIN,
    "superUser=a": PLAIN,
    "superUser.1=a": PLAIN,
    "X509AuthenticationProvider.superUser=CN=a": PLAIN,
    "portUnification=true": QUORUM_TLS,
    "ssl.clientAuth=none": TLS,
    "ssl.quorum.clientAuth=none": QUORUM_TLS,
    "ssl.quorum.hostnameVerification=false": QUORUM_TLS,
    "ssl.quorum.clientHostnameVerification=false": QUORUM_TLS,
}
#: Each with settings among which it makes a difference.
SWITCHES = {
    "sessionRequireClientSASLAuth": USERS,
    "enforce.auth.enabled": USERS("enforce.auth.schemes=sasl"),
    "audit.enable": PLAIN,
    "ssl.crl": TLS,
    **dict.fromkeys(("sslQuorum", "ssl.quorum.crl"), QUORUM_TLS),
    **dict.fromkeys(("ssl.quorum.hostnameVerification", "ssl.quorum.clientHostnameVerification"), QUORUM_TLS),
    **{f"quorum.auth.{name}": CLUSTER for name in ("enableSasl", "learnerRequireSasl", "serverRequireSasl")},
    "admin.forceHttps": ADMIN_STORE,
    "admin.needClientAuth": ADMIN_TLS,
}


def branches(first, second):
    return f"if $X; then JVMFLAGS=-Dzookeeper.{first}; else JVMFLAGS=-Dzookeeper.{second}; fi"


def without(case, name):
    return replace(case, settings={key: value for key, value in case.settings.items() if key != name})


def outcome(case):
    """The configuration, or None if it is refused."""
    with case.written():
        try:
            return load_zoo_cfg(PATH, **case.options)[0]
        except ConfigError:
            return None


def test_the_file_is_read_as_java_reads_properties():
    def file(end):
        return APPLIED(files={PATH: b"dataDir : data\r\n! caf\xe9\n clientPort 21\\\n  82 \t\n" + end})

    check(
        [
            file(b"maxCnxns\\ =\\u00370"),
            file(b"maxCnxns=70\nmaxCnxns=70"),
            file(b"maxCnxns=30\nmaxCnxns=70")(notes="maxCnxns"),
            file(b"maxCnxns=70\na\\nb=1\n=2")(notes=[r'"a\nb"', '""']),
            file(b"maxCnxns=\\u37")(refused="the file"),
            PLAIN(files={PATH: None}, refused="the file"),
        ]
    )


def test_of_two_variables_the_later_on_the_command_line_counts():
    assert set(VARIABLES) == set(sources.FLAG_VARIABLES)
    check(APPLIED.with_script(f"{later}={FLAG}\n{earlier}={OTHER_FLAG}") for earlier, later in pairwise(VARIABLES))


def test_the_environment_counts_but_for_java_opts(monkeypatch):
    for variable in VARIABLES:
        monkeypatch.setenv(variable, f"-name zookeeper {FLAG} -Dzookeeper.colour=blue")
        check([PLAIN if variable == "JAVA_OPTS" else APPLIED(notes=f"colour (in ${variable})")])
        monkeypatch.delenv(variable)


def test_scripts_are_read_in_turn_and_a_note_names_the_source_of_its_flag(monkeypatch):
    scripts = ["conf/environment", "conf/zookeeper-env.sh", "conf/java.env"]
    check(
        APPLIED(files={first: f"JVMFLAGS={OTHER_FLAG}", second: f"JVMFLAGS={FLAG}"})
        for first, second in pairwise(scripts)
    )
    monkeypatch.setenv("JVMFLAGS", "-Dzookeeper.colour=blue")
    files = {path: f"UNUSED=-Dzookeeper.k2\nJVMFLAGS+=' -Dzookeeper.k{n}'" for n, path in enumerate(scripts)}
    check(
        [PLAIN(files=files, notes=["colour (in $JVMFLAGS)", *(f"k{n} (in {path})" for n, path in enumerate(scripts))])]
    )


def test_scripts_have_the_variables_of_zkenv(monkeypatch):
    folders = {"ZOOCFGDIR": "conf", "ZOOBINDIR": "bin", "ZOOKEEPER_PREFIX": "."}
    check(
        APPLIED.with_script(f". ${name}/more")(files={f"{at}/more": f"JVMFLAGS={FLAG}"}) for name, at in folders.items()
    )
    monkeypatch.setenv("ZOOCFGDIR", "etc")
    check([APPLIED.with_script(". $ZOOCFGDIR/more")(files={"etc/more": f"JVMFLAGS={FLAG}"})])


def test_flags_that_cannot_be_known_refuse_the_start():
    check(
        [
            *(
                PLAIN.with_script(f"KAFKA_OPTS={flag}")(refused=f"KAFKA_OPTS {IN_SCRIPT}")
                for flag in ("$(a)", "-D`a`", "-Dzookeeper.$(a)=1", "@flags")
            ),
            *(
                PLAIN.with_script(f"JVMFLAGS=-Dzookeeper.{name}=$(a)")(refused=f"{name} {IN_SCRIPT}")
                for name in ("maxCnxns", "znoded.logging.level")
            ),
            TLS.with_script("JVMFLAGS=-Dzookeeper.ssl.ocsp=$(a)")(refused=f"ssl.ocsp {IN_SCRIPT}"),
            PLAIN.with_script("\n\nA='")(refused="conf/java.env: 3"),
            PLAIN.with_script(". conf/java.env")(refused="conf/java.env: 32"),
            PLAIN.with_script(". gone")(notes="gone"),
            PLAIN.with_script('JVMFLAGS="-Xmx$(a) -Dother=$(a) -DmaxCnxns=30 zookeeper.maxCnxns=30"'),
        ]
    )


def test_a_key_with_the_prefix_counts_unless_it_loosens_or_zookeeper_is_imitated():
    check(
        [
            APPLIED("zookeeper.maxCnxns=70\ntickTime=3000", notes="zookeeper.maxCnxns: maxCnxns"),
            APPLIED("zookeeper.maxCnxns=30\nmaxCnxns=70", notes="zookeeper.maxCnxns"),
            PLAIN("zookeeper.maxCnxns=70", as_zookeeper=True, notes="zookeeper.maxCnxns"),
            *(
                case(f"zookeeper.{line}", notes=f"zookeeper.{line.partition('=')[0]}")
                for line, case in LOOSENING.items()
            ),
        ]
    )


def test_a_flag_under_a_condition_loosens_nothing():
    for line, case in LOOSENING.items():
        name = f"{line.partition('=')[0]} {IN_SCRIPT}"
        check(
            [
                case.with_script(f"$X && JVMFLAGS=-Dzookeeper.{line}")(
                    notes=name, refused=[name] * ("clientAuth" in line)
                )
            ]
        )


def test_a_protection_of_any_branch_is_on():
    for name, case in SWITCHES.items():
        unset = without(case, name)
        either = unset.with_script(branches(f"{name}=true", f"{name}=false"))
        assert outcome(either) == outcome(unset(f"{name}=true")) != outcome(either(f"{name}=false")), name


def test_other_flags_under_a_condition():
    crl = TLS(keys={"client.tls.crl_distribution_points": True})
    check(
        [
            APPLIED.with_script(f"$X && JVMFLAGS={FLAG}")(notes=f"maxCnxns {IN_SCRIPT}"),
            APPLIED.with_script(f"$X && A={OTHER_FLAG}\nJVMFLAGS={FLAG}"),
            APPLIED.with_script(f"$X && A=-Dzookeeper.other=70\nJVMFLAGS={FLAG}"),
            PLAIN.with_script("$X && A=-Dzookeeper.enforceQuota=true"),
            crl.with_script("$X && A=-Dzookeeper.ssl.crl=true")(notes=f"ssl.crl {IN_SCRIPT}"),
            crl.with_script("$X && A=-Dzookeeper.ssl.crl=$(a)\nJVMFLAGS=-Dzookeeper.ssl.crl=true"),
            TLS.with_script("$X && A=-Dzookeeper.ssl.crl=false"),
            TLS.with_script("$X && A=-Dzookeeper.ssl.crl=$(a)")(refused=f"ssl.crl {IN_SCRIPT}"),
            TLS.with_script("$X && CLIENT_JVMFLAGS=-Dzookeeper.ssl.crl=true"),
            TLS.with_script(branches("ssl.ocsp=true", "ssl.ocsp=false"))(refused=f"ssl.ocsp {IN_SCRIPT}: OCSP"),
            TLS.with_script("$X && JVMFLAGS=-Dzookeeper.ssl.enabledProtocols=TLSv1.3")(
                keys={"client.tls.protocols": ["TLSv1.3"]}, notes=f"ssl.enabledProtocols {IN_SCRIPT}"
            ),
            *(
                PLAIN.with_script(branches(f"{name}=a", f"{name}=b"))(refused=f"{name} {IN_SCRIPT}")
                for name in ("ssl.ciphersuites", "ssl.quorum.enabledProtocols", "enforce.auth.schemes")
            ),
        ]
    )


def test_as_zookeeper_only_true_switches_a_protection_on_but_host_checks_stay():
    for name, case in SWITCHES.items():
        on, off, misspelt = (outcome(case(f"{name}={text}", as_zookeeper=True)) for text in ("True", "false", "yes"))
        assert on != off, name
        assert misspelt == (on if name.endswith("Verification") else off), name
    check([PLAIN("audit.enable=yes\nsslQuorum=no", as_zookeeper=True, notes="audit.enable: yes")])


def test_as_zookeeper_some_properties_count_only_as_flags_without_the_prefix():
    case = PLAIN(as_zookeeper=True)
    for name, key, value in [
        ("jute.maxbuffer", "limits.frame_bytes", 7000),
        ("readonlymode.enabled", "words.read_only_mode", True),
        ("znode.container.checkIntervalMs", "tree.sweep_interval_ms", 7000),
    ]:
        prefixed = f"-Dzookeeper.{name}={value}"
        check(
            [
                case(f"{name}={value}", notes=f"{name}: -D{name}"),
                case.with_script(f"JVMFLAGS=-D{name}={value}")(keys={key: value}),
                case.with_script(f"JVMFLAGS={prefixed}")(notes=f"{prefixed} {IN_SCRIPT}"),
                PLAIN.with_script(f"JVMFLAGS={prefixed}")(keys={key: value}),
            ]
        )
    check(
        [
            USERS(as_zookeeper=True),
            case.with_jaas("{")(jvm=Jvm(gap=""), notes=JAAS),
            APPLIED.with_script(f"JVMFLAGS={FLAG}")(as_zookeeper=True),
        ]
    )


def test_scripts_only_fill_the_gaps_in_the_flags_of_a_running_jvm():
    case = APPLIED.with_script(f"JVMFLAGS='{OTHER_FLAG} -Djute.maxbuffer=7000'")
    check(
        [
            case(jvm=Jvm(flags=(OTHER_FLAG, FLAG), gap="")),
            case(keys={"limits.frame_bytes": 7000}, jvm=Jvm(flags=(FLAG,))),
        ]
    )


def test_paths_start_at_the_directory_of_a_running_jvm(workdir):
    jvm = Jvm(directory=str(workdir / "run"))
    files = {f"run/{name}": content for name, content in FILES.items()}
    files |= {"run/dynamic": "maxCnxns=70", "run/jaas.conf": "Server { a.Krb5 required keyTab=zk.keytab; };"}
    lines = "dataLogDir=wal\ndynamicConfigFile=dynamic\nssl.keyStore.passwordPath=secret\naudit.enable=true\n"
    lines += "auditlog.file=audit\nlog.dir=logs\njava.security.krb5.conf=other-secret\nssl.trustStore.passwordPath="
    paths = {"data_dir": "data", "log.dir": "wal", "audit.file": "logs/audit", "client.tls.password_file": "secret"}
    paths |= {"client.tls.certificate": "own.pem", "client.tls.client_ca": "ca.pem"}
    paths |= {"auth.kerberos.keytab": "zk.keytab", "auth.kerberos.krb5_conf": "other-secret"}
    keys = {key: f"run/{path}" for key, path in paths.items()} | {"audit.enabled": True, "limits.connections": 70}
    jvm = replace(jvm, flags=("-Dzookeeper.ssl.trustStore.location=ca.pem",))
    case = without(TLS, "ssl.trustStore.location").with_jaas("")
    check([case(lines, keys, files=files, jvm=jvm)])


def test_the_jaas_file_is_a_path_or_a_url(workdir):
    with PLAIN.written():
        assert jaas_file(PATH, {}) is None
        for named, path in ("a", workdir / "conf/a"), ("=file:/a%20b", "/a b"), ("file:///a", "/a"), ("/a%20", "/a%20"):
            assert jaas_file(PATH, {"JVMFLAGS": f"-D{JAAS}={named}"}) == str(path)
    check([PLAIN(f"{JAAS}=file://[", refused=JAAS)])
