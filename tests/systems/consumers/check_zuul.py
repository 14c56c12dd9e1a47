"""Zuul's own ZooKeeper tests, over mutual TLS. They take one address, so that member is never the one killed."""

import os
import subprocess

import pytest

from tests.systems.consumers import packages
from tests.systems.consumers.failovers import SLOW_ELECTIONS, leader_killed
from znoded.testing import Cluster
from znoded.testing.certificates import make_certificates
from znoded.testing.ports import endpoint, free_port

pytestmark = pytest.mark.tier("consumers")


MODULES = ["tests.unit.test_zk", "tests.unit.test_event_queues", "tests.unit.test_treecache"]


def test_zuul(tmp_path):
    source = packages.python_project(packages.ZUUL, "-r", "requirements.txt", "-r", "test-requirements.txt")
    certificates, port = make_certificates(tmp_path), free_port()
    tls = {
        "listen": [endpoint(port)],
        "certificate": str(certificates.server_certificate),
        "private_key": str(certificates.server_key),
        "client_ca": str(certificates.ca_certificate),
    }
    environment = {
        "PATH": f"{packages.debian('bubblewrap')}/usr/bin:{os.defpath}",
        "HOME": str(tmp_path),
        "ZUUL_ZK_HOST": f"127.0.0.1:{port}",
        "ZUUL_ZK_CA": str(certificates.ca_certificate),
        "ZUUL_ZK_CERT": str(certificates.client_certificate),
        "ZUUL_ZK_KEY": str(certificates.client_key),
        "OS_LOG_CAPTURE": "1",
        "OS_TEST_TIMEOUT": "300",
    }
    with Cluster(config=lambda number: SLOW_ELECTIONS | ({"client": {"tls": tls}} if number == 1 else {})) as cluster:
        with leader_killed(cluster, every_s=20, spared=cluster[0]):
            command = [source / ".venv/bin/python", "-m", "testtools.run", *MODULES]
            done = subprocess.run(command, cwd=source, env=environment)
        assert not [member for member in cluster if "Traceback" in member.log()]
    assert done.returncode == 0
