"""Fixtures of the files `check_*.py`, which run only through `python -m tests.systems.kubernetes`."""

from __future__ import annotations

import logging
import sys
from contextlib import closing
from itertools import count
from pathlib import Path

import pytest

from tests.faults.partitions.network import Router
from tests.systems.kubernetes.control_plane import ControlPlane
from tests.systems.kubernetes.kubelet import Kubelet, make_etc_private
from tests.systems.kubernetes.release import Release
from znoded import __version__

NAMESPACES = (f"test-{number}" for number in count(1))


@pytest.fixture(scope="session")
def router(tmp_path_factory):
    """It refuses to work outside a new network namespace."""
    router = Router(tmp_path_factory.mktemp("network"), 11)
    make_etc_private(tmp_path_factory.mktemp("etc"))
    return router


@pytest.fixture(scope="session")
def plane(router, tmp_path_factory):
    with closing(ControlPlane(tmp_path_factory.mktemp("control-plane"))) as plane:
        plane.start()
        yield plane


@pytest.fixture
def release(router, plane, tmp_path, caplog):
    """Not installed yet. Its client writes from the start."""
    caplog.set_level(logging.CRITICAL, "kazoo")
    namespace = next(NAMESPACES)
    plane.call("POST", "namespaces", {"metadata": {"name": namespace}})
    ca = {"metadata": {"name": "kube-root-ca.crt"}, "data": {"ca.crt": plane.ca.read_text()}}
    plane.call("POST", f"namespaces/{namespace}/configmaps", ca)
    plane.wait_for(f"namespaces/{namespace}/serviceaccounts/default")
    kubelet = Kubelet(plane, namespace, router.hosts, {__version__: Path(sys.executable).parent}, tmp_path)
    release = Release(plane, namespace, kubelet)
    kubelet.thread.start()
    release.writer.thread.start()
    yield release
    release.writer.close()
    kubelet.close()
    assert not [log for log in tmp_path.glob("pods/*/log") if "Traceback" in log.read_text()]
