"""A member is never less strict than zoo.cfg, its JVM flags and its JAAS file say."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.config.deployments import AUTH, DIGEST_JAAS
from tests.config.loading import CLUSTER, JAAS_FLAG, QUORUM_STORES, TLS, load, refused
from znoded.access.auth import initial_identities
from znoded.config import ConfigError
from znoded.config.zoo_cfg import keys
from znoded.config.zoo_cfg.shell import Script
from znoded.tree.acl import SUPER

REQUIRE = "-Dzookeeper.sessionRequireClientSASLAuth=true"

#: What refuses the start, and what it needs around it to matter.
LACKING = [
    ("kerberos.removeHostFromPrincipal=true", ""),
    ("authProvider.1=org.example.TokenProvider", ""),
    ("DigestAuthenticationProvider.enabled=false", ""),
    ("DigestAuthenticationProvider.digestAlg=SHA3-256", ""),
    ("ssl.ocsp=true", TLS),
    ("ssl.clientHostnameVerification=true", TLS),
    ("ssl.quorum.ocsp=true", f"{CLUSTER}sslQuorum=true\n{QUORUM_STORES}"),
    ("audit.impl.class=org.example.KafkaAudit", "audit.enable=true\n"),
]


@pytest.mark.parametrize(("line", "context"), LACKING)
def test_a_protection_that_is_lacking_is_named_wherever_it_is_set(tmp_path: Path, line: str, context: str) -> None:
    key = line.partition("=")[0]
    assert [each.partition(":")[0] for each in refused(tmp_path, f"{context}{line}\n")] == [key]
    [problem] = refused(tmp_path, context, {"zookeeper-env.sh": f"SERVER_JVMFLAGS=-Dzookeeper.{line}"})
    assert problem.startswith(f"{key} (in zookeeper-env.sh): is not supported")


@pytest.mark.parametrize("line", [line for line, context in LACKING if context])
def test_a_protection_of_a_port_that_is_not_opened_is_noted(tmp_path: Path, line: str) -> None:
    assert load(tmp_path, line)[1] == [f"{line.partition('=')[0]}: has no effect, what it is for is not in use"]


@pytest.mark.parametrize(
    "line",
    [
        "skipACL=no",
        "sslQuorum=false",
        "sessionRequireClientSASLAuth=false",
        "enforce.auth.enabled=false\nenforce.auth.schemes=sasl",
        "client.portUnification=false",
        "ssl.crl=false\nssl.enabledProtocols=TLSv1.2,TLSv1.3\nssl.keyStore.password=",
        "admin.enableServer=false\nadmin.forceHttps=true",
        "group.1=3:2:1\nweight.1=1",
        f"authProvider.x509={AUTH}.X509AuthenticationProvider",
    ],
)
def test_a_switch_that_asks_for_nothing_is_taken(tmp_path: Path, line: str) -> None:
    assert not load(tmp_path, f"{TLS}{CLUSTER}{line}\n")[0].auth.skip_acl


@pytest.mark.parametrize(
    "script",
    [
        f'export JVMFLAGS="-Xmx1g \\\r\n  {REQUIRE}"\r\n',
        f"\ufeffAUTH='{REQUIRE}'; SERVER_JVMFLAGS=\"${{SERVER_JVMFLAGS:-}} $AUTH\"",
        f'if [ -f /secure ]; then\n JVMFLAGS="{REQUIRE}"\nelse\n JVMFLAGS=-Xmx1g\nfi',
        f'JVMFLAGS="{REQUIRE}"\n[ -n "$DEBUG" ] && JVMFLAGS=-ea',
        f"JVMFLAGS=-Xmx1g {REQUIRE}",
        f': "${{JVMFLAGS:={REQUIRE}}}"',
        f"eval 'JVMFLAGS=\"{REQUIRE}\"'",
        '. "$ZOOCFGDIR/more.sh"',
        'source "$(dirname "${BASH_SOURCE[0]}")/more.sh"',
        'JVMFLAGS="-Dzookeeper.sessionRequireClientSASLAuth=$(cat switch)"',
    ],
)
def test_a_flag_is_seen_however_the_script_sets_it(tmp_path: Path, script: str) -> None:
    [problem] = refused(tmp_path, "", {"java.env": script, "more.sh": f"JVMFLAGS+=' {REQUIRE}'"})
    assert problem.startswith("sessionRequireClientSASLAuth (in ")


@pytest.mark.parametrize(
    "script",
    [
        f"# JVMFLAGS={REQUIRE} isn't needed",
        f"CLIENT_JVMFLAGS={REQUIRE}",
        f"JVMFLAGS={REQUIRE}\nJVMFLAGS=",
        f"SERVER_JVMFLAGS={REQUIRE}\nJVMFLAGS={REQUIRE.replace('true', 'false')}",
        'JVMFLAGS="-Xmx$(($(nproc) * 2))g -Dzookeeper.log.file=`hostname`.log"; touch HOME/ran',
    ],
)
def test_a_flag_that_the_server_would_not_get_does_not_refuse(tmp_path: Path, script: str) -> None:
    load(tmp_path, "", {"java.env": script})
    assert not (tmp_path / "ran").exists()


@pytest.mark.parametrize("script", ['JVMFLAGS="$(cat flags)"', 'JVMFLAGS="-Xmx1g', ". HOME/java.env"])
def test_a_script_whose_flags_cannot_be_known_refuses(tmp_path: Path, script: str) -> None:
    assert "a protection could be missed" in refused(tmp_path, "", {"java.env": script})[0]


@pytest.mark.parametrize("variable", ["JVMFLAGS", "SERVER_JVMFLAGS", "KAFKA_OPTS"])
def test_flags_in_the_environment_count(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, variable: str) -> None:
    monkeypatch.setenv(variable, REQUIRE)
    assert refused(tmp_path)[0].startswith(f"sessionRequireClientSASLAuth (in ${variable})")


def test_flags_are_applied_and_zoo_cfg_wins(tmp_path: Path) -> None:
    flags = "-Djute.maxbuffer=0x200000 -Dzookeeper.maxCnxns=1 -Dzookeeper.tickTime=5 -Dreadonlymode.enabled=true"
    config, _ = load(tmp_path, "maxCnxns=2\n", {"java.env": f"JVMFLAGS='{flags}'"})
    assert (config.limits.frame_bytes, config.limits.connections, config.tick_ms) == (2 << 20, 2, 3000)
    assert config.words.read_only_mode


@pytest.mark.parametrize(
    ("line", "script", "skipped"),
    [
        ("skipACL=yes", "", True),
        ("", "JVMFLAGS=-Dzookeeper.skipACL=yes", True),
        ("skipACL=true", "", False),
        ("zookeeper.skipACL=yes", "", False),
        ("", "if $DEBUG; then JVMFLAGS=-Dzookeeper.skipACL=yes; fi", False),
    ],
)
def test_acls_are_skipped_only_where_zookeeper_skips_them(
    tmp_path: Path, line: str, script: str, skipped: bool
) -> None:
    config, _ = load(tmp_path, line, {"java.env": script})
    assert (SUPER in initial_identities("127.0.0.1", config.auth)) == skipped


@pytest.mark.parametrize(
    "script",
    [
        'A=1 B="x $A"\nexport V=\'$A\'"$B"\\ z#y # comment',
        'V="${U:-a b}${V+c}${U-"d"}\\$\\x"; V+=${V:+e}',
        'A=\nV="${A:-x}|${A-y}|\\\n z"\nunset A\nV=$V${A-w}',
    ],
)
def test_a_script_gives_what_bash_gives(tmp_path: Path, script: str) -> None:
    (tmp_path / "env").write_text(script)
    read = Script({})
    read.read(str(tmp_path / "env"))
    bash = subprocess.run(["bash", "-c", '. ./env; printf %s "$V"'], cwd=tmp_path, env={}, capture_output=True)
    assert read.variables["V"] == bash.stdout.decode()


class TestJaas:
    def test_its_digest_users_may_log_in(self, tmp_path: Path) -> None:
        config, _ = load(tmp_path, "kerberos.removeHostFromPrincipal=true", JAAS_FLAG | {"jaas.conf": DIGEST_JAAS})
        assert config.auth.sasl_users == {"app": "secret", "ops": "other"}

    def test_another_section_and_the_super_password(self, tmp_path: Path) -> None:
        lines = "sasl.serverconfig=Zk\nSASLAuthenticationProvider.superPassword=root\n"
        config, _ = load(tmp_path, lines, JAAS_FLAG | {"jaas.conf": 'Zk { a.B required user_a="b"; };'})
        assert config.auth.sasl_users == {"a": "b", "super": "root"}

    @pytest.mark.parametrize(
        ("jaas", "why"),
        [
            ("Server { com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true; };", "uses Kerberos"),
            ('Server {\n a.B required\n user_a="hunter2"\n};', "line 4: expected an option or ;"),
            ('Server { a.B required user_a="${hunter2}"; };', "refers to a system property"),
        ],
    )
    def test_what_cannot_be_honoured_refuses_without_a_password(self, tmp_path: Path, jaas: str, why: str) -> None:
        [problem] = refused(tmp_path, "", JAAS_FLAG | {"jaas.conf": jaas})
        assert why in problem
        assert "hunter2" not in problem

    def test_a_missing_file_refuses(self, tmp_path: Path) -> None:
        assert "jaas.conf cannot be read" in refused(tmp_path, "", JAAS_FLAG)[0]


KEYS = [*keys.PLAIN, "dataDir", "dataLogDir", "clientPort", "clientPortAddress", "secureClientPort", "server.1"]
KEYS += ["server.2", "dynamicConfigFile", "admin.serverAddress", "java.security.auth.login.config"]
PIECES = [
    "1",
    "-",
    ":",
    ";",
    "a",
    "[",
    "]",
    "|",
    "\\u0000",
    "\\ud800",
    "\\u",
    "\\",
    "é",
    "2888:3888",
    "true",
    "file://",
]
SYNTAX = st.text("\"'$(){}`\\#;=&\n -DJa/*\0", max_size=20)


@settings(max_examples=150)
@given(
    st.dictionaries(st.sampled_from(KEYS), st.lists(st.sampled_from(PIECES), max_size=4), max_size=4), SYNTAX, SYNTAX
)
def test_any_files_load_or_are_refused(tmp_path_factory: pytest.TempPathFactory, lines, script: str, jaas: str) -> None:
    text = "".join(f"{key}={''.join(pieces)}\n" for key, pieces in lines.items())
    files = {"java.env": f"{JAAS_FLAG['java.env']}\nJVMFLAGS+={script}", "jaas.conf": jaas}
    try:
        config, _ = load(tmp_path_factory.mktemp("any"), text, files)
    except ConfigError as error:
        outcome = error.problems
    else:
        outcome = config.client.listen
    assert outcome
