"""A changed membership is written back into ZooKeeper's files."""

from __future__ import annotations

import pytest

from znoded.config import load_zoo_cfg
from znoded.config.dynamic_file import DynamicFile

OLD = "server.1=a:2888:3888;2181\nserver.2 = b\\:2888\\:3888;2181\n"
NEW = "".join(f"server.{n}={host}:2888:3888:participant;0.0.0.0:2181\n" for n, host in enumerate("abc", 1))


@pytest.fixture
def zoo_cfg(tmp_path):
    (tmp_path / "myid").write_text("1")
    path = tmp_path / "zoo.cfg"
    path.write_bytes(f"# caf\xe9\r\ndataDir={tmp_path}\nclientPort=2181\n".encode("latin-1"))
    path.chmod(0o640)
    return path


def append(path, text):
    path.write_bytes(path.read_bytes() + text.encode())


def members(zoo_cfg):
    return list(load_zoo_cfg(str(zoo_cfg))[0].cell.members)


def test_server_lines_move_into_a_file_named_by_the_version(zoo_cfg, tmp_path):
    rest = zoo_cfg.read_bytes()
    append(zoo_cfg, OLD)
    files = DynamicFile(str(zoo_cfg), None)
    assert files.server_lines() == {1: "a:2888:3888;2181", 2: "b:2888:3888;2181"}
    files.write(OLD, 0x1A, drop_client_port=False)
    files.write(NEW, 0x2B, drop_client_port=False)
    assert zoo_cfg.read_bytes() == rest + f"dynamicConfigFile={zoo_cfg}.dynamic.2b\n".encode()
    assert (tmp_path / "zoo.cfg.dynamic.2b").read_text() == NEW
    assert (tmp_path / "zoo.cfg.bak").read_bytes() == rest + OLD.encode()
    assert {path.stat().st_mode & 0o777 for path in tmp_path.glob("zoo.cfg*")} == {0o640}
    assert members(zoo_cfg) == [1, 2, 3]


@pytest.mark.parametrize(
    ("name", "mode"), [("zoo.cfg.dynamic", 0o640), ("zoo.cfg.dynamic", 0o440), ("zoo.cfg.dynamic.1", 0o440)]
)
def test_the_named_file_is_rewritten_if_it_may_be_read_again(zoo_cfg, tmp_path, name, mode):
    named = tmp_path / name
    named.write_text(OLD)
    append(zoo_cfg, f"dynamicConfigFile={named}")
    zoo_cfg.chmod(mode)
    DynamicFile(str(zoo_cfg), str(named)).write(NEW, 7, drop_client_port=True)
    assert named.read_text() == NEW
    assert members(zoo_cfg) == [1, 2, 3]
    assert (b"clientPort" in zoo_cfg.read_bytes()) == (mode == 0o440)


def test_a_read_only_file_is_left_alone(zoo_cfg, tmp_path):
    append(zoo_cfg, OLD)
    zoo_cfg.chmod(0o440)
    with pytest.raises(PermissionError, match="read-only"):
        DynamicFile(str(zoo_cfg), None).write(NEW, 7, drop_client_port=False)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["myid", "zoo.cfg"]
    assert members(zoo_cfg) == [1, 2]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("end", ["", "\r\n", "\\\n"])
def test_a_file_is_rewritten_as_it_was_saved(zoo_cfg, tmp_path, encoding, end):
    zoo_cfg.write_bytes(f"{OLD}# \u2603\ndataDir={tmp_path}{end}".encode(encoding))
    DynamicFile(str(zoo_cfg), None).write(NEW, 7, drop_client_port=False)
    assert zoo_cfg.read_text(encoding).startswith("# \u2603\n")
    assert members(zoo_cfg) == [1, 2, 3]


def test_a_file_that_has_grown_huge_since_the_start_is_refused_by_name(zoo_cfg):
    append(zoo_cfg, "#" * (2 << 20))
    with pytest.raises(OSError, match=r"larger than .*zoo\.cfg"):
        DynamicFile(str(zoo_cfg), None).server_lines()
