"""A member is never less strict than zoo.cfg, its JVM flags and its JAAS file say."""

from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.config.loading import JAAS_FLAG, load, refused
from znoded.access.auth import initial_identities
from znoded.config import ConfigError
from znoded.config.zoo_cfg import keys
from znoded.tree.acl import SUPER

REQUIRE = "-Dzookeeper.sessionRequireClientSASLAuth=true"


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


class TestJaas:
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


@pytest.mark.tier("ci")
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
