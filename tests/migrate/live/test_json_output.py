"""`--json` of the migration's steps and of `export`, against an in-memory member."""

import json
from contextlib import nullcontext
from io import BytesIO
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.cli.running import Znoded
from tests.migrate import zookeeper_files as files
from tests.migrate.scripted import CLIENT_PORT, Migrating
from tests.support.server_process import free_port
from znoded.cli.migrate.client import MigrationClient
from znoded.migrate.checks.named import checks_named


@pytest.fixture
def cluster(monkeypatch):
    cluster = Migrating().snap()
    cluster.inform(files.create(b"/a"))

    def request(endpoint, body, _timeout_s):
        step = getattr(cluster.control, endpoint.path.removeprefix("/migration/"))
        return cluster.step(step(**body | {"waive": checks_named(body.get("waive", []))}), cluster.answer)

    def download(_method, path):
        return BytesIO(b"".join(cluster.control.snapshot(int(path.partition("=")[2]))))

    client = SimpleNamespace(json=request, open=download)
    monkeypatch.setattr(MigrationClient, "_connected", lambda _self: nullcontext(client))
    return cluster


def test_every_step_prints_only_json_also_with_a_waiver(cluster, tmp_path):
    znoded = Znoded(admin_port=free_port())
    cluster.open.add(CLIENT_PORT)
    assert znoded.json("migrate", "retreat", "--waive", "ports-open")["addresses"]
    assert znoded.json("migrate", "follow") == {}
    cutover = znoded("migrate", "cutover", "--waive", "ports-closed", "--json")
    assert list(json.loads(cutover.out)["waived_checks"]) == ["ports-closed"]
    assert cutover.err.startswith("waived: [ports-closed]")
    cluster.open.clear()
    cluster.hang_up()
    live = znoded.json("export", tmp_path / "live", "--live")
    assert Path(live["path"]).is_file()
    assert znoded.json("export", "--live", "--abort")["zxid"] >= live["zxid"]
    assert znoded.json("migrate", "finish") == {"waived_checks": {}}

    znoded.ok("import", tmp_path / "live", "--data-dir", tmp_path / "data")
    assert znoded.json("export", tmp_path / "stopped", "--data-dir", tmp_path / "data")["znodes"] == live["znodes"]
