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
    return list(load_zoo_cfg(str(zoo_cfg))[0].cluster.members)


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


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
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


def test_only_the_keys_that_the_lines_replace_leave_the_file(zoo_cfg):
    kept = "# server.9=old\nsecureClientPort=2281\nclientPortListenBacklog=7\nserverCnxnFactory=a\nznoded.zone.1=a\n"
    gone = "group.1=1:2\nweight.1=1\npeerType=observer\nzookeeper.server.4=d:1:2\n"
    gone += "zookeeper.clientPort=1\nclientPortAddress=a\n"
    zoo_cfg.write_bytes((OLD + kept + gone).encode("utf-8-sig"))
    DynamicFile(str(zoo_cfg), None).write(NEW, 7, drop_client_port=True)
    assert zoo_cfg.read_text("utf-8") == f"{kept}dynamicConfigFile={zoo_cfg}.dynamic.7\n"
    assert zoo_cfg.with_name("zoo.cfg.bak").read_text("utf-8") == "\ufeff" + OLD + kept + gone


def test_a_file_of_an_earlier_version_is_rewritten_only_without_a_zoo_cfg(zoo_cfg, tmp_path):
    named, target = tmp_path / "zoo.cfg.dynamic.1a", tmp_path / "target"
    target.write_text(OLD)
    target.chmod(0o660)
    named.symlink_to(target)
    file = DynamicFile(str(zoo_cfg), str(named))
    assert list(file.server_lines()) == [1, 2]
    file.write(NEW, 0x1B, drop_client_port=False)
    assert (target.read_text(), list(file.server_lines()), list(tmp_path.glob("*.bak"))) == (OLD, [1, 2, 3], [])
    DynamicFile(None, str(named)).write(NEW, 0x1C, drop_client_port=False)
    assert (target.read_text(), target.stat().st_mode & 0o777) == (NEW, 0o660)
    target.chmod(0o440)
    with pytest.raises(PermissionError, match="target"):
        DynamicFile(None, str(named)).write(OLD, 0x1D, drop_client_port=False)


def test_the_file_in_use_is_rewritten_once_zoo_cfg_is_read_only(zoo_cfg):
    file = DynamicFile(str(zoo_cfg), None)
    file.write(OLD, 7, drop_client_port=False)
    zoo_cfg.chmod(0o440)
    for version, lines in (8, OLD), (9, NEW):
        file.write(lines, version, drop_client_port=False)
    assert [path.name for path in zoo_cfg.parent.glob("*.dynamic.*")] == ["zoo.cfg.dynamic.7"]
    assert (file.path, members(zoo_cfg)) == (f"{zoo_cfg}.dynamic.7", [1, 2, 3])
