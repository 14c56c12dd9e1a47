"""The databases that the guard is tested with: SQLite, and servers of our own for PostgreSQL and MariaDB."""

from __future__ import annotations

import os
import pwd
import shutil
import sqlite3
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.support.server_process import free_port
from tests.support.waiting import wait_until
from tests.systems.interop.conftest import Parts

HOST = "127.0.0.1"
POSTGRES_USER = "postgres"  # PostgreSQL refuses to run as root
POSTGRES_PROGRAMS = "/usr/lib/postgresql/*/bin/initdb"
#: The path of MySQL's `mysqld`, to run the tests of MariaDB against it.
MYSQLD = os.environ.get("ZNODED_TEST_MYSQLD")
#: Each is another object, and none is SQL or a placeholder.
NAMES = [
    "a",
    "A",
    "a ",
    "á",
    "",
    "'",
    "''",
    "\\",
    "\\'; --",
    "%s",
    "%",
    "?",
    ":a",
    "$1",
    "$$",
    "/*",
    "😀",
    "😁",
    "é" * 1024,
]


@dataclass(frozen=True)
class Database:
    """`connect` opens a connection that begins transactions by itself, `connect_plain` one that does not.

    After the statement `no_waiting`, a connection fails where it would wait for a lock.
    """

    kind: str
    connect: Callable[[], Any]
    connect_plain: Callable[[], Any]
    no_waiting: str
    name: str
    user: str | None = None
    port: int | None = None


def execute(connection: Any, statement: str) -> list[Any]:
    """The rows, if the statement has any."""
    with closing(connection.cursor()) as cursor:
        cursor.execute(statement)
        return list(cursor.fetchall()) if cursor.description else []


@contextmanager
def sqlite(directory: Path) -> Iterator[Database]:
    file = directory / "database"

    def connect(**options: Any) -> sqlite3.Connection:
        connection = sqlite3.connect(file, timeout=30.0, check_same_thread=False, **options)
        connection.execute("PRAGMA synchronous = OFF")
        return connection

    no_waiting = "PRAGMA busy_timeout = 0"
    yield Database("sqlite", connect, lambda: connect(isolation_level=None), no_waiting, str(file))


@contextmanager
def postgresql(parts: Parts) -> Iterator[Database]:
    """A missing part is told to `parts`."""
    parts.module("psycopg", "'psycopg[binary]'")
    bin_dir = parts.file(POSTGRES_PROGRAMS, "Debian's postgresql-15").parent
    import psycopg

    directory = Path(tempfile.mkdtemp(prefix="fencing-postgres-"))
    owner: dict[str, Any] = {}
    if os.geteuid() == 0:
        shutil.chown(directory, POSTGRES_USER, POSTGRES_USER)
        owner = {"user": POSTGRES_USER, "group": pwd.getpwnam(POSTGRES_USER).pw_gid, "extra_groups": []}
    data, port = directory / "data", free_port()
    control = [str(bin_dir / "pg_ctl"), "-D", str(data), "-w", "-l", str(directory / "log")]
    options = f"-F -h {HOST} -p {port} -k {directory} -c shared_buffers=16MB"

    def run(*command: str) -> None:
        subprocess.run(
            command,
            check=True,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            cwd=directory,
            env={"PATH": os.defpath, "LC_ALL": "C.UTF-8"},
            timeout=60,
            **owner,
        )

    try:
        run(str(bin_dir / "initdb"), "-D", str(data), "-U", "postgres", "-A", "trust", "-N", "-E", "UTF8", "--locale=C")
        run(*control, "-o", options, "start")
        address = f"host={HOST} port={port} user=postgres dbname=postgres"
        try:
            yield Database(
                "postgresql",
                lambda: psycopg.connect(address),
                lambda: psycopg.connect(address, autocommit=True),
                "SET lock_timeout = '1ms'",
                "postgres",
                "postgres",
                port,
            )
        finally:
            run(*control, "-m", "immediate", "stop")
    finally:
        shutil.rmtree(directory, ignore_errors=True)


@contextmanager
def mariadb(parts: Parts) -> Iterator[Database]:
    """With defaults that would break a careless guard: an engine without transactions, and a lenient collation.

    MariaDB needs no system tables, since it has no accounts.
    """
    parts.module("pymysql", "PyMySQL")
    program = MYSQLD or parts.program("mariadbd", "Debian's mariadb-server-core", also_in=["/usr/sbin"])
    import pymysql

    port = free_port()

    def connect(**options: Any) -> Any:
        return pymysql.connect(host=HOST, port=port, user="root", database="bank", ssl_disabled=True, **options)

    with tempfile.TemporaryDirectory(prefix="fencing-mariadb-") as directory:
        data, log = Path(directory, "data"), Path(directory, "log")
        options = f"""
            --no-defaults --user={pwd.getpwuid(os.geteuid()).pw_name} --datadir={data} --tmpdir={directory}
            --socket={directory}/socket --bind-address={HOST} --port={port}
            --default-storage-engine=MyISAM --character-set-server=utf8mb4 --collation-server=utf8mb4_general_ci
            --innodb-buffer-pool-size=16M --innodb-flush-log-at-trx-commit=0
        """
        if MYSQLD:
            subprocess.run([program, *options.split(), "--initialize-insecure"], check=True, capture_output=True)
            Path(directory, "init.sql").write_text("CREATE DATABASE bank;")
            options += f"--mysqlx=OFF --sync-binlog=0 --init-file={directory}/init.sql"
        else:
            (data / "bank").mkdir(parents=True)
            options += "--skip-grant-tables --skip-name-resolve --innodb-log-file-size=4M --debug-no-sync"
        with log.open("w") as output:
            server = subprocess.Popen([program, *options.split()], stdout=output, stderr=output)
        try:
            wait_until(lambda: server.poll() is not None or "ready for connections" in log.read_text(), "MariaDB")
            assert server.poll() is None, log.read_text()
            no_waiting = "SET innodb_lock_wait_timeout = 0"
            yield Database(
                "mariadb",
                connect,
                lambda: connect(autocommit=True),
                no_waiting,
                "bank",
                "root",
                port,
            )
        finally:
            server.kill()
            server.wait()


def only(*kinds: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize(
        "kind", [pytest.param(kind, marks=[] if kind == "sqlite" else [pytest.mark.interop]) for kind in kinds]
    )
