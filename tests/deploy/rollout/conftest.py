"""Connects `znoded rollout` to a scripted cluster."""

import pytest

from tests.cli.in_memory import at_once
from tests.deploy.rollout.cluster import Cluster
from znoded.deploy.rollout import survey


@pytest.fixture
def scripted(tmp_path, monkeypatch):
    cluster = Cluster(tmp_path)
    monkeypatch.setattr(survey, "connection_of", cluster.connection_of)
    monkeypatch.setattr(survey, "connect", cluster.connect)
    monkeypatch.setattr(survey, "query_server", lambda dial, _host, _question: dial())
    monkeypatch.setattr(survey, "in_background", at_once)
    return cluster
