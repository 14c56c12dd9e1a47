"""tooz's own tests of its ZooKeeper driver, on the fixture and with no Java on the path."""

import subprocess

import pytest

from tests.systems.consumers import packages

pytestmark = pytest.mark.tier("consumers")


TESTS = ["tooz/tests/test_coordination.py", "tooz/tests/test_partitioner.py::TestPartitioner"]
#: It connects to a fixed port of localhost, and not to the server.
LEFT_OUT = "not test_connection_error"


def test_tooz(znoded_server):
    source = packages.python_project(
        packages.TOOZ, ".[zookeeper,etcd3gw,ipc,memcached,redis]", "testtools", "fixtures", "pytest"
    )
    command = [source / ".venv/bin/python", "-m", "pytest", "-q", "-rs", "-c", "pyproject.toml", "-k", LEFT_OUT, *TESTS]
    environment = {"PATH": str(source / ".venv/bin"), "TOOZ_TEST_URL": f"kazoo://{znoded_server.hosts}"}
    assert subprocess.run(command, cwd=source, env=environment).returncode == 0
