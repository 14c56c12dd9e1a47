"""A container's directories and mounts, faked in a temporary directory."""

from __future__ import annotations

import os

import pytest

from tests.migrate.zookeeper_files import unpack
from znoded.config import load_zoo_cfg
from znoded.deploy.container import start, user, volumes

ANONYMOUS = "/var/lib/docker/volumes/" + "0f" * 32 + "/_data"
NAMED = "/var/lib/docker/volumes/app_zoo/_data"


@pytest.fixture(autouse=True)
def root(tmp_path, monkeypatch):
    """The container's directories, mount table and user are the test's."""
    root = tmp_path.resolve()
    names = {"CONF": "conf", "DATA": "data", "DATA_LOG": "datalog", "LOG": "logs"}
    environment = {f"ZOO_{name}_DIR": str(root / folder) for name, folder in names.items()}
    for path in environment.values():
        os.mkdir(path)
    monkeypatch.setattr(os, "environ", {**environment, "TMPDIR": str(root)})
    monkeypatch.setattr(user, "drop_root", lambda *arguments: None)
    monkeypatch.setattr(volumes, "MOUNT_TABLE", str(root / "mountinfo"))
    monkeypatch.setattr(volumes, "ZNODED_VOLUME", str(root / "znoded"))
    monkeypatch.setattr(volumes, "OTHER_IMAGES", (f"{root}/znoded/data", f"{root}/other/*"))
    for name in ("OTHER_DATA_DIRS", "OTHER_LOG_DIRS"):
        monkeypatch.setattr(volumes, name, [(f"{root}{top}", below) for top, below in getattr(volumes, name)])
    monkeypatch.setattr(volumes, "OTHER_CONF_DIRS", [f"{root}{path}" for path in volumes.OTHER_CONF_DIRS])
    return root


def configured(**variables):
    os.environ.update(variables)
    (option,) = start.prepare_server([])
    return load_zoo_cfg(option.removeprefix("--zoo-cfg="))[0]


def mount(root, **sources):
    for name in sources:
        (root / name).mkdir(parents=True, exist_ok=True)
    lines = [f"1 1 8:1 {source} {root / name} rw - ext4 /dev/sda1 rw\n" for name, source in sources.items()]
    (root / "mountinfo").write_text("".join(lines))


def put_zookeeper_data(root, data, log):
    data_dir, log_dir, _ = unpack("3.9.5-snappy-fuzzy", root / "unpacked")
    for source, target in (data_dir, root / data), (log_dir, root / log):
        target.mkdir(parents=True, exist_ok=True)
        (source / "version-2").rename(target / "version-2")
