"""The jar of java/ and a user's project, with a server and databases to run them on."""

from contextlib import closing
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from tests.fencing.conftest import database, database_of  # noqa: F401
from tests.systems.interop.java_examples.holder import Holder
from tests.systems.interop.java_examples.module import DRIVERS, install_module, run_users_project
from tests.systems.interop.java_programs import VARIANTS, compile_files, curator_class_path, maven_class_path


@pytest.fixture(scope="session")
def jar(parts, tmp_path_factory):
    return install_module(parts, tmp_path_factory.mktemp("java-module"))


@pytest.fixture(scope="session", params=VARIANTS)
def variant(request):
    return request.param


@pytest.fixture(scope="session")
def users_report(jar, variant, parts, tmp_path_factory):
    """The report of `mvn test` in a project that follows docs/develop/java.md."""
    curator_version, _ = VARIANTS[variant]
    return run_users_project(parts, tmp_path_factory.mktemp("java-project"), curator_version)


@pytest.fixture(scope="session")
def java(jar, variant, parts, tmp_path_factory):
    """The command that runs Holder. The one jar has to link with each Curator."""
    libraries = f"{jar}:{curator_class_path(parts, variant)}:{maven_class_path(parts, *DRIVERS)}"
    return compile_files(parts, libraries, [Path(__file__).with_name("Holder.java")], tmp_path_factory.mktemp("holder"))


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
