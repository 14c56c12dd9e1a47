"""The files that configurations refer to."""

from contextlib import chdir
from pathlib import Path

import pytest

from tests.config.files import FILES, written
from tests.support.pki import Pki
from znoded.config import kerberos
from znoded.config.zoo_cfg.sources import FLAG_VARIABLES


@pytest.fixture
def workdir(quick_path, monkeypatch):
    """A working directory with `FILES`, in a process that has the Kerberos library and no JVM flags."""
    monkeypatch.setattr(kerberos, "has_library", lambda: True)
    for variable in FLAG_VARIABLES:
        monkeypatch.delenv(variable, raising=False)
    with chdir(quick_path), written(FILES):
        yield Path.cwd()


@pytest.fixture(scope="session")
def ssl_endpoint(tmp_path_factory):
    """An endpoint at port 2443 that has TLS without a TLS table."""
    return f"ssl:2443:privateKey={Pki(tmp_path_factory.mktemp('ssl')).issue('own').pem}"
