"""ZooKeeper's own Java client on one member: nodes, watches, sessions, SASL and TLS."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.systems.interop.conftest import Parts
from tests.systems.interop.java_programs import CLIENT_VERSIONS, client_class_path, compile_java, maven_class_path
from tests.systems.interop.member import member
from tests.systems.interop.programs import Report, check_names, run_checks

pytestmark = pytest.mark.tier("interop")


SOURCES = Path(__file__).parent / "java"
OLDEST_SOURCES = Path(__file__).parent / "java_3_4"
#: Its SASL code logs through log4j.
OLDEST_CLIENT = ("org.apache.zookeeper:zookeeper:3.4.0", "org.slf4j:log4j-over-slf4j:2.0.13")


@pytest.fixture(scope="module", params=CLIENT_VERSIONS)
def report(request: pytest.FixtureRequest, parts: Parts, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Report]:
    """What our program over the Java client says of its checks, with each release."""
    directory = tmp_path_factory.mktemp("java-client")
    java = compile_java(parts, client_class_path(parts, request.param), SOURCES, directory)
    with member(directory) as server:
        arguments = [server.address, server.secure_address, str(server.certificates), str(SOURCES / "jaas.conf")]
        yield run_checks([*java, "JavaClientProgram", *arguments], directory)


@pytest.mark.parametrize("name", check_names(SOURCES, "*Checks.java", r'checks\.add\("(\w+)"'))
def test_java_client(report: Report, name: str) -> None:
    report.expect_ok(name)


@pytest.fixture(scope="module")
def oldest_report(parts: Parts, tmp_path_factory: pytest.TempPathFactory) -> Report:
    """The report of a smaller program, which needs only the features of 3.4."""
    directory = tmp_path_factory.mktemp("oldest-java-client")
    java = compile_java(parts, maven_class_path(parts, *OLDEST_CLIENT), OLDEST_SOURCES, directory)
    with member(directory) as server:
        return run_checks([*java, "OldClientProgram", server.address, str(SOURCES / "jaas.conf")], directory)


@pytest.mark.parametrize("name", check_names(OLDEST_SOURCES, "*.java", r'checks\.add\("(\w+)"'))
def test_oldest_java_client(oldest_report: Report, name: str) -> None:
    oldest_report.expect_ok(name)
