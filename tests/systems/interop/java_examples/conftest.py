"""examples/java and the code of its page, compiled for Java 8, with a server and databases to run them on."""

import re
from contextlib import closing
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from tests.fencing.conftest import database, database_of  # noqa: F401
from tests.support.server_process import ROOT
from tests.systems.interop.java_examples.holder import Holder
from tests.systems.interop.java_programs import EXAMPLES, VARIANTS, compile_files, curator_class_path, maven_class_path

LIBRARIES = (
    "org.postgresql:postgresql:42.7.8",
    "org.mariadb.jdbc:mariadb-java-client:3.5.6",
    "org.junit.jupiter:junit-jupiter-api:5.13.4",
)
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
    libraries = f"{curator_class_path(parts, request.param)}:{maven_class_path(parts, *LIBRARIES)}"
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
