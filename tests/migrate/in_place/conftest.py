"""The fixture for the tests of `znoded migrate run` that need no process and no socket."""

import pytest

from tests.migrate.in_place.host import Host


@pytest.fixture
def host(tmp_path, monkeypatch):
    host = Host(tmp_path, monkeypatch)
    yield host
    host.end_member()
