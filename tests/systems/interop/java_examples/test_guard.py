"""The JDBC guard on one table with Python's, and the code of docs/develop/java.md.

CI's tests of java/ are all in this file, so that one worker runs them and builds the module once.
"""

import signal
import sys
import zipfile
from contextlib import closing
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.fencing.databases import NAMES, execute, only
from tests.fencing.histories import assert_verdicts, every_setting
from tests.systems.interop.java_examples.holder import LONG_MS, SHORT_MS, jdbc_url
from tests.systems.interop.java_examples.module import property_of
from tests.systems.interop.java_programs import MODULE, MODULE_SOURCES, QUICK_JVM, compile_files
from tests.systems.interop.programs import Conversation
from znoded.fencing import FencingGuard, StaleToken
from znoded.recipes import FencedLock

pytestmark = pytest.mark.tier("interop", first=True)


BOTH = only("postgresql", "mariadb")
ADD, READ = "UPDATE account SET balance = balance + 10", "SELECT balance FROM account"
#: Tables of MariaDB that an application made itself: each has another kind of counter, or none.
OWN_COLUMNS = [
    "object VARBINARY(255) PRIMARY KEY, token BIGINT",
    "object VARCHAR(8) PRIMARY KEY, token BIGINT UNSIGNED",
    "object INT PRIMARY KEY, token INT",
    "object VARCHAR(99) PRIMARY KEY, token BIGINT CHECK (token >= 0)",
    "object VARCHAR(99) PRIMARY KEY, token BIGINT CHECK (token > 0)",
    "object SMALLINT PRIMARY KEY, token BIGINT",
]
PYTHON_HOLDER = f"""
import sys
from kazoo.client import KazooClient
from znoded.recipes import FencedLock

client = KazooClient(sys.argv[1], timeout={SHORT_MS / 1000})
client.start(60)
with FencedLock(client, "/lock") as lease:
    print(lease.token)
    input()
"""
guard = FencingGuard()


@pytest.fixture
def python(database, holder):
    """Python's connection. Java has one too, and both use REPEATABLE READ."""
    holder.do("open", jdbc_url(database))
    holder.do("begin", "REPEATABLE_READ")
    with closing(database.connect()) as connection:
        if database.kind == "postgresql":
            execute(connection, "SET default_transaction_isolation = 'repeatable read'")
            connection.commit()
        yield connection


def python_writes(python, token, name="7"):
    guard.check(python, name, token)
    execute(python, ADD)
    python.commit()


def java_writes(holder, token, name="7"):
    holder.do("check", name, token)
    holder.do("sql", ADD)
    holder.do("sql", "COMMIT")


def replace_table(python, columns, engine="InnoDB"):
    execute(python, "DROP TABLE fencing_tokens")
    execute(python, f"CREATE TABLE fencing_tokens ({columns}) ENGINE={engine}")


@pytest.mark.tier("ci")
def test_the_jar_comes_with_sources_and_javadoc(jar):
    for kind, name in ("sources", "znoded/FencingGuard.java"), ("javadoc", "znoded/FencingGuard.html"):
        assert zipfile.Path(jar.with_stem(f"{jar.stem}-{kind}"), name).exists()


def test_the_jar_has_the_licence(jar):
    assert zipfile.Path(jar, "META-INF/LICENSE").read_bytes() == (MODULE.parent / "LICENSE").read_bytes()


def test_the_guard_needs_no_library(parts, tmp_path):
    compile_files(parts, str(tmp_path), [MODULE_SOURCES / "FencingGuard.java"], tmp_path)
    assert (tmp_path / "znoded/FencingGuard.class").exists()


@pytest.mark.tier("ci", only=["newest"])
def test_the_pages_failover_test_passes_and_leaves_no_data(users_report):
    assert [users_report.get(count) for count in ("tests", "failures", "errors", "skipped")] == ["1", "0", "0", "0"]
    assert not list(Path(property_of(users_report, "java.io.tmpdir")).glob("znoded-*"))


@pytest.mark.tier("ci", only=["newest-*"])
@BOTH
def test_the_page_runs(users_report, database, client, znoded_server):
    java = ["java", *QUICK_JVM, "-cp", property_of(users_report, "surefire.test.class.path")]
    with closing(database.connect_plain()) as python:
        execute(python, "DROP TABLE fencing_tokens")
        execute(python, "ALTER TABLE account ADD id INT DEFAULT 1")
        with Conversation([*java, "Page", znoded_server.hosts, jdbc_url(database)]) as page:
            page.wait_for("^call 10.0.0.7$")
            page.wait_for("^the leader is host-1 ")
            client.create("/app/config/workers", b"4", makepath=True)
            page.wait_for("^changed /app/config/workers$")
            page.wait_for("^shard 63$")
            page.wait_for("^epoch ")
        assert 0 < guard.highest(python, "accounts/1") < int(page.heard[-1].split()[1])
        assert execute(python, READ) == [(10,)]
    assert client.get("/report")[0] == b"final"


@pytest.mark.tier("ci", only=["newest-*"])
@BOTH
def test_a_paused_java_holder_cannot_overwrite_python(holder, python, client, znoded_server):
    holder.do("connect", znoded_server.hosts, SHORT_MS)
    token = int(holder.ask("acquire"))
    java_writes(holder, token)
    holder.send_signal(signal.SIGSTOP)
    try:
        lease = FencedLock(client, "/lock").acquire(timeout_s=120)
        python_writes(python, lease.token)
    finally:
        holder.send_signal(signal.SIGCONT)
    with lease:
        assert holder.ask("token").startswith("LostException")
        assert holder.ask("check", "7", token).startswith("StaleTokenException")
        holder.do("sql", "ROLLBACK")
        holder.do("release")
        assert holder.ask("try") == "false"
    java_writes(holder, holder.ask("acquire"))
    assert execute(python, READ) == [(30,)]


@BOTH
def test_a_paused_python_holder_cannot_overwrite_java(holder, python, znoded_server):
    holder.do("connect", znoded_server.hosts, LONG_MS)
    with Conversation([sys.executable, "-uc", PYTHON_HOLDER, znoded_server.hosts]) as paused:
        paused.wait_for(r"^\d+$")
        python_writes(python, paused.heard[-1])
        paused.send_signal(signal.SIGSTOP)
        try:
            java_writes(holder, holder.ask("acquire"))
        finally:
            paused.send_signal(signal.SIGCONT)
        with pytest.raises(StaleToken):
            python_writes(python, paused.heard[-1])


@BOTH
def test_each_name_is_the_same_object_in_both_languages(holder, python):
    holder.do("sql", "DROP TABLE fencing_tokens")
    holder.do("create-table")
    tokens = {name: 2**63 - 1 - n for n, name in enumerate(NAMES)}
    for name, token in tokens.items():
        java_writes(holder, token, name)
    assert {name: guard.highest(python, name) for name in NAMES} == tokens


def refuse_old_snapshots(holder, python):
    """Each misses only a repeated write, which leaves the token as it was."""
    python_writes(python, 1000)
    holder.do("sql", READ)
    python_writes(python, 1000)
    assert " 40001 " in holder.ask("check", "7", 2000)
    holder.do("sql", "ROLLBACK")
    java_writes(holder, 2000)
    execute(python, READ)
    java_writes(holder, 2000)
    with pytest.raises(Exception, match="roll back and retry"):
        python_writes(python, 3000)
    python.rollback()
    python_writes(python, 3000)


@BOTH
def test_a_snapshot_without_the_other_languages_write_is_refused(holder, python):
    refuse_old_snapshots(holder, python)


@only("mariadb")
@pytest.mark.parametrize("snapshot_isolation", ["OFF", "ON"])
@pytest.mark.parametrize("columns", OWN_COLUMNS)
def test_old_snapshots_are_refused_with_any_table(holder, python, columns, snapshot_isolation):
    replace_table(python, columns)
    holder.do("sql", f"SET innodb_snapshot_isolation = {snapshot_isolation}")
    refuse_old_snapshots(holder, python)


@pytest.mark.tier("ci", only=["newest-*"])
@only("mariadb")
@pytest.mark.parametrize("columns", OWN_COLUMNS)
def test_both_guards_write_the_same_rows(holder, python, columns):
    rows = []
    for write, writer in (python_writes, python), (java_writes, holder):
        replace_table(python, columns)
        for token in 500, 500, 900, 900:
            write(writer, token)
        rows.append(execute(python, "SELECT * FROM fencing_tokens ORDER BY object"))
    assert rows[0] == rows[1]


@only("mariadb")
@every_setting
def test_no_order_of_statements_misses_a_write(holder, python, key, snapshot_isolation, token):
    def check(*arguments):
        result = holder.ask("check-with", *arguments)
        return "stale" if result.startswith("StaleToken") else "refused" if " 40001 " in result else result

    java = SimpleNamespace(run=partial(holder.do, "sql"), value=lambda sql: int(holder.ask("value", sql)), check=check)
    assert_verdicts(python, java, key, snapshot_isolation, token)


@BOTH
def test_read_committed_has_no_old_snapshot_and_a_check_locks_the_object(holder, python, database):
    holder.do("begin", "READ_COMMITTED")
    holder.do("sql", READ)
    python_writes(python, 1)
    holder.do("check", "7", 2)
    execute(python, database.no_waiting)
    with pytest.raises(Exception, match="timeout"):
        python_writes(python, 3)


@BOTH
def test_a_check_that_would_guard_nothing_is_refused(holder, database):
    holder.do("open", jdbc_url(database))
    assert " 25000 " in holder.ask("check", "7", 1)
    holder.do("begin", "SERIALIZABLE")
    assert "negative" in holder.ask("check", "7", -1)
    holder.do("check", "7", 0)


@only("mariadb")
def test_an_unfit_table_is_refused(holder, python):
    replace_table(python, OWN_COLUMNS[1])
    java_writes(holder, 1, "a")
    assert "collation" in holder.ask("check", "A", 2)
    holder.do("sql", "ROLLBACK")
    replace_table(python, OWN_COLUMNS[1], "MyISAM")
    assert "ENGINE=InnoDB" in holder.ask("check", "a", 1)
