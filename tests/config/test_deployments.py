"""Real deployments' zoo.cfg files: where the member listens, what check-config shows, and the conversion to TOML."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.config.deployments import DEPLOYMENTS, lay_out
from znoded.command import main
from znoded.config import ConfigError, data_warnings, load_toml, load_zoo_cfg, parse
from znoded.config.checks import listeners
from znoded.migrate.files.first_start import needs_import
from znoded.testing.certificates import make_certificates
from znoded.zab_raft.storage.directory import DataDirectory

ADMIN = "tcp:8080:interface=127.0.0.1"
LISTENERS = {
    "official image": ["tcp:2181", ADMIN],
    "official image in a stack": ["tcp:2181", "tcp:2888", ADMIN],
    "bitnami": ["tcp:2181", "tcp:2888", "tcp:9141"],
    "confluent": ["tcp:32181", "tcp:12888:interface=localhost", ADMIN],
    "strimzi without TLS": ["tcp:12181:interface=127.0.0.1", "tcp:2888", ADMIN],
    "pravega": ["tcp:2181", "tcp:2888:interface=zk-0.headless", ADMIN, "tcp:7000"],
    "kafka": ["tcp:2181"],
}


@pytest.mark.parametrize("name", DEPLOYMENTS)
def test_it_listens_where_zookeeper_would(tmp_path: Path, name: str) -> None:
    config, notes = load_zoo_cfg(lay_out(tmp_path, *DEPLOYMENTS[name]))
    assert [endpoint for _, endpoint in listeners(config)] == LISTENERS[name]
    assert [note for note in notes if "does not know" in note] == []


@pytest.mark.parametrize("name", DEPLOYMENTS)
def test_its_toml_is_the_same_configuration(tmp_path: Path, name: str, capsys: pytest.CaptureFixture[str]) -> None:
    path = lay_out(tmp_path, *DEPLOYMENTS[name])
    assert main(["check-config", "--zoo-cfg", "--to-toml", path]) == 0
    (tmp_path / "member.toml").write_text(capsys.readouterr().out)
    assert load_toml(str(tmp_path / "member.toml")) == load_zoo_cfg(path)[0]


def test_check_config_shows_ports_and_no_password(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["check-config", "--file-only", "--zoo-cfg", lay_out(tmp_path, *DEPLOYMENTS["bitnami"])]) == 0
    shown = " ".join(capsys.readouterr().out.split())
    assert "clients *:2181 (every interface) unencrypted; login optional (digest, 2 SASL DIGEST-MD5 user(s))" in shown
    assert "peers *:2888 (every interface) unencrypted; NO authentication" in shown
    assert "requireClientAuthScheme: has no effect, as in ZooKeeper" in shown
    assert "secret" not in shown


def test_check_config_shows_where_the_log_really_is(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for files, shown in (({}, f"Log in {tmp_path}/datalog"), ({"data/log/segment": ""}, "datalog is not used")):
        assert (
            main(
                ["check-config", "--file-only", "--zoo-cfg", lay_out(tmp_path, DEPLOYMENTS["official image"][0], files)]
            )
            == 0
        )
        assert shown in capsys.readouterr().out


def test_check_config_shows_tls(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    made = make_certificates(tmp_path)
    paths = {"certificate": made.server_certificate, "private_key": made.server_key, "client_ca": made.ca_certificate}
    files = "".join(f'{name} = "{path}"\n' for name, path in paths.items())
    (tmp_path / "member.toml").write_text(f'[client.tls]\nlisten = ["tcp:2281"]\n{files}')
    assert main(["check-config", str(tmp_path / "member.toml")]) == 0
    assert "TLS; client certificate required" in capsys.readouterr().out


@pytest.mark.parametrize("standalone", [True, False])
def test_one_server_line_opens_the_directory_as_what_it_is(tmp_path: Path, standalone: bool) -> None:
    path = lay_out(tmp_path, *DEPLOYMENTS["official image"])
    DataDirectory(str(tmp_path / "data"), 1, standalone=standalone).close()
    assert list(load_zoo_cfg(path)[0].cluster.members) == ([] if standalone else [1])


class TestDirectories:
    @pytest.mark.parametrize("name", ["data/version-2/snapshot.0", "datalog/version-2/log.100000001"])
    def test_zookeepers_data_is_not_replaced_by_an_empty_tree(self, tmp_path: Path, name: str) -> None:
        config, _ = load_zoo_cfg(lay_out(tmp_path, DEPLOYMENTS["official image"][0], {name: "x"}))
        assert needs_import(config)
        assert f"{os.path.dirname(name)} is imported at the first start" in data_warnings(config)[0]

    def test_nor_with_a_toml_file(self, tmp_path: Path) -> None:
        lay_out(tmp_path, "", {"data/version-2/snapshot.a.gz": "x"})
        assert needs_import(parse({"data_dir": str(tmp_path / "data")}))

    def test_a_directory_in_use_keeps_opening_with_a_warning(self, tmp_path: Path) -> None:
        path = lay_out(tmp_path, "clientPort=2181\n", {"data/version-2/snapshot.0": "x"})
        DataDirectory(str(tmp_path / "data"), 1, standalone=True).close()
        assert "version-2: ZooKeeper's files are ignored" in data_warnings(load_zoo_cfg(path)[0])[0]

    def test_a_version_2_without_data_is_no_obstacle(self, tmp_path: Path) -> None:
        config, _ = load_zoo_cfg(lay_out(tmp_path, "clientPort=2181\n", {"data/version-2/currentEpoch": "0"}))
        assert data_warnings(config) == []

    def test_toml_takes_a_byte_order_mark_and_a_tilde(self, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setenv("HOME", "/users/zk")
        monkeypatch.chdir(tmp_path)
        Path("member.toml").write_text('\ufeffdata_dir = "~/data"\r\n')
        assert load_toml("member.toml").data_dir == "/users/zk/data"
        os.makedirs("~/data")  # as a release that did not expand it has left it
        assert load_toml("member.toml").data_dir == f"{tmp_path}/~/data"


def test_an_invisible_character_in_toml_is_named(tmp_path: Path) -> None:
    (tmp_path / "member.toml").write_text("\r\nmember =\xa02\r\n")
    with pytest.raises(ConfigError, match="U.00A0 NO-BREAK SPACE"):
        load_toml(str(tmp_path / "member.toml"))
