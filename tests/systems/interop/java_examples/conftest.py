"""examples/java and the code of its page, compiled for Java 8, with a server and databases to run them on."""

import re
from contextlib import closing
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from tests.fencing.conftest import database, database_of  # noqa: F401
from tests.support.server_process import ROOT
from tests.systems.interop.java_examples.holder import Holder
from tests.systems.interop.java_programs import DEBIAN_JARS, EXAMPLES, VARIANTS, class_path, compile_files

FURTHER_JARS = {
    "postgresql.jar": "libpostgresql-jdbc-java",
    "mariadb-java-client.jar": "libmariadb-java",
    "junit-jupiter-api.jar": "junit5",
    "junit-platform-commons.jar": "junit5",
    "opentest4j.jar": "junit5",
}
PAGE_PROGRAM = """
import java.sql.*;
import org.apache.curator.framework.*;
import org.apache.curator.retry.*;

class Page {
    static void runNextJob(long epoch) throws Exception {
        System.out.println("epoch " + epoch);
        Thread.sleep(100);
    }

    public static void main(String[] arguments) throws Exception {
        String hosts = arguments[0];
        Connection database = DriverManager.getConnection(arguments[1]);
        BLOCKS
    }
}
"""


@pytest.fixture(scope="session", params=VARIANTS)
def java(request, parts, tmp_path_factory):
    """The command that runs a class."""
    directory = tmp_path_factory.mktemp("java-examples")
    *blocks, test = re.findall(r"```java\n(.*?)```", (ROOT / "docs/develop/java.md").read_text(), re.DOTALL)
    assert test in (EXAMPLES / "FailoverTest.java").read_text()
    (directory / "Page.java").write_text(PAGE_PROGRAM.replace("BLOCKS", "".join(blocks)))
    jars = [str(parts.file(f"{DEBIAN_JARS}/{jar}", package)) for jar, package in FURTHER_JARS.items()]
    libraries = ":".join([class_path(parts, request.param, curator=True), *jars])
    sources = [*EXAMPLES.glob("*.java"), *Path(__file__).parent.glob("*.java"), directory / "Page.java"]
    return compile_files(parts, libraries, sources, directory, "--release=8")


@pytest.fixture(scope="module")
def jvm(java):
    with Holder([*java, "Holder"]) as holder:
        yield holder


@pytest.fixture
def holder(jvm):
    yield jvm
    jvm.do("close")


@pytest.fixture
def client(znoded_server):
    retry = {"max_tries": -1, "max_delay": 1}
    with closing(KazooClient(znoded_server.hosts, timeout=120, connection_retry=retry)) as client:
        client.start(60)
        yield client
        client.stop()
