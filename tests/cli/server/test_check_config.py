"""`znoded check-config` warns of a path, and with `--strict` fails for it exactly when the start would."""

import errno
import socket
import subprocess
import sys
import threading
from unittest.mock import Mock

import pytest

from tests.support.server_process import free_port
from znoded.cli.server import machine_checks
from znoded.command import main
from znoded.deploy.init.pki import Pki
from znoded.service import Options
from znoded.zab_raft.storage.directory import Meta

MEMBER = "cluster.members.1 = {peer = 'zk1:2888', client = 'zk1:2281'}\n"


@pytest.fixture
def check(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)

    def check(text, *options):
        (tmp_path / "z.toml").write_text(f"client.listen = ['127.0.0.1:0']\nadmin.listen = ''\n{text}")
        capsys.readouterr()
        return main(["check-config", "z.toml", *options]), capsys.readouterr().err

    return check


def starts():
    with subprocess.Popen(
        [sys.executable, "-m", "znoded", "serve", "--config=z.toml"], stdout=subprocess.PIPE
    ) as server:
        try:
            return any(b"Clients connect to" in line for line in server.stdout)
        finally:
            server.kill()


each_path = pytest.mark.parametrize(
    ("text", "status", "key"),
    [
        ("data_dir = 'a/b'\nlog.dir = 'c/d'\nbackup.destination = 'e/f'\nmetrics.listen = 'unix:s'", 0, ""),
        ("audit = {enabled = true, file = '/dev/null'}", 0, ""),
        ("data_dir = 'z.toml/data'", 1, "data_dir"),
        ("log.dir = '/proc/log'", 1, "log.dir"),
        ("audit = {enabled = true, file = 'missing/audit.log'}", 1, "audit.file"),
        ("audit = {enabled = true, file = 'znoded-data/audit.log'}", 1, "audit.file"),
        ("audit = {enabled = true, file = '.'}", 1, "audit.file"),
        ("metrics.listen = 'unix:missing/s'", 1, "metrics.listen"),
        ("api.listen = 'unix:znoded-data/s'", 0, ""),
        ("log.dir = 'l'\napi.listen = 'unix:l/s'", 0, ""),
        ("api.listen = 'unix:z.toml'", 1, "not a socket"),
        ("backup.destination = 'z.toml'", 0, "warning: backup.destination"),
    ],
)


@each_path
def test_paths(check, tmp_path, text, status, key):
    assert check(text, "--file-only") == (0, "")
    got, said = check(text)
    assert (got, key in said, said.startswith("warning: ")) == (0, True, bool(key)), said
    got, said = check(text, "--strict")
    assert (got, key in said, bool(said)) == (status, True, bool(key)), said
    assert [path.name for path in tmp_path.iterdir()] == ["z.toml"]


@pytest.mark.tier("servers")
@each_path
def test_the_start_fails_for_the_same_paths(check, text, status, key):
    check(text, "--file-only")
    assert starts() == (status == 0)


@pytest.mark.parametrize("name", ["d/meta", "d/lock", "d/log", "d/state", "audit.log"])
def test_a_file_of_another_user_is_an_error(check, tmp_path, monkeypatch, name):
    (tmp_path / "d").mkdir()
    (tmp_path / name).touch()
    monkeypatch.setattr(machine_checks.os, "access", lambda path, _mode: not str(path).endswith(name))
    status, said = check("data_dir = 'd'\naudit = {enabled = true, file = 'audit.log'}", "--strict")
    assert (status, name in said) == (1, True)


def test_the_data_of_another_member_gets_a_warning(check, monkeypatch):
    clustered = {"raft_id": 9, "incarnation": "02" * 16}
    for meta, warns in [
        (Meta("01" * 16, 4, True), False),
        (Meta("01" * 16, 5, True), True),
        (Meta("01" * 16, 5, False), False),
        (Meta("01" * 16, 4, True, **clustered), True),
    ]:
        monkeypatch.setattr(machine_checks, "find_meta", lambda _, meta=meta: meta)
        status, said = check("member = 4", "--strict")
        assert (status, "data_dir" in said) == (0, warns), meta


@pytest.mark.parametrize(("error", "status"), [(errno.EACCES, 1), (errno.EADDRNOTAVAIL, 0)])
def test_a_forbidden_port_is_an_error_and_a_missing_address_is_not(check, monkeypatch, error, status):
    monkeypatch.setattr(socket.socket, "bind", Mock(side_effect=OSError(error, "no")))
    got, said = check("api.listen = '127.0.0.1:81'", "--strict")
    assert (got, "api.listen" in said) == (status, True)


@pytest.mark.parametrize(("error", "advice"), [(errno.ENOSPC, ""), (errno.EROFS, "ReadWritePaths=-/")])
def test_a_full_disk_passes_and_a_read_only_one_does_not(check, monkeypatch, error, advice):
    def fail(**_):
        raise OSError(error, "no")

    monkeypatch.setattr(machine_checks.tempfile, "TemporaryFile", fail)
    status, said = check("", "--strict")
    assert (status, advice in said) == (bool(advice), True)


def test_a_backup_directory_that_hangs_does_not_hold_up_the_start(check, monkeypatch):
    ended = threading.Event()
    monkeypatch.setattr(machine_checks, "BACKUP_TIMEOUT_S", 0.01)
    monkeypatch.setattr(machine_checks, "_why_unwritable", lambda path: path == "/nfs" and ended.wait())
    status, said = check("backup.destination = '/nfs'", "--strict")
    ended.set()
    assert (status, "/nfs does not answer" in said) == (0, True)


@pytest.mark.parametrize("option", ["--file-only", "--to-toml"])
def test_no_option_switches_strict_off(check, option):
    assert check("data_dir = 'z.toml/data'", option) == (0, "")
    assert check("data_dir = 'z.toml/data'", option, "--strict")[0] == 1


def test_a_port_in_use_is_a_warning(check):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        status, said = check(f"api.listen = '127.0.0.1:{taken.getsockname()[1]}'", "--strict")
    assert (status, said.startswith("warning: api.listen"), "in use" in said) == (0, True, True)


@pytest.mark.tier("ci")
@pytest.mark.parametrize(
    ("text", "holder", "warning"),
    [
        (MEMBER + "client.tls = {listen = ['10.0.0.1:2281'], OWN}\ncluster.tls = {ca = 'ca.crt', OWN}", "member-1", ""),
        ("proxy.upstream = ['zk1:2888']\ncluster.tls = {ca = 'ca.crt', OWN}", "client", ""),
        ("client.tls = {listen = [':2281'], OWN}", "client", "does not allow server authentication"),
        ("api.listen = 'ssl:0:privateKey=client.key:certKey=client.crt'", "", "does not allow server"),
        ("api = {listen = ':1', tls = {certificate = 'client.p12', password_file = 'client.password'}}", "", "usage"),
        ("client.tls = {listen = ['127.0.0.1:2281'], OWN}", "member-1", "host name check for 127.0.0.1"),
        ("api = {listen = ':1', hosts = ['zk1', 'other'], tls = {OWN}}", "member-1", "host name check for other"),
        (MEMBER + "client.tls = {listen = [':2281'], OWN}", "member-2", "is for zk2"),
        (MEMBER + "cluster.tls = {ca = 'ca.crt', OWN}", "member-2", "is for zk2"),
        (MEMBER + "cluster.tls = {ca = 'ca.crt', verify_hosts = false, OWN}", "member-2", ""),
        (MEMBER + "cluster.tls = {ca = 'other.crt', OWN}", "member-1", "does not lead to a CA"),
        ("api = {listen = ':1', tls = {client_ca = 'client.crt', OWN}}", "member-1", "has no CA"),
        ("metrics = {listen = ':1', tls = {OWN}}", "member-3", "member-3.crt expired on"),
        ("api = {listen = ':1', tls = {client_ca = 'member-3.crt', OWN}}", "member-1", "every certificate"),
    ],
)
def test_certificates(check, tmp_path, text, holder, warning):
    main(["certs", ".", "--hosts=zk1,zk2,zk3", "--clients=client", "--pkcs12"])
    Pki(tmp_path).renew("member-3", -0.01)
    Pki(tmp_path).add_ca("other")
    own = f"certificate = '{holder}.crt', private_key = '{holder}.key'"
    status, said = check(text.replace("OWN", own), "--file-only")
    assert (status, warning in said, said.count("\n")) == (0, True, bool(warning)), said


def test_a_start_has_the_same_warnings_of_certificates(check):
    main(["certs", ".", "--hosts=zk1"])
    files = "certificate = 'client.crt', private_key = 'client.key'"
    _, said = check(f"client.tls = {{listen = [':{free_port()}'], {files}}}")
    options = Options()
    options.parseOptions(["--config=z.toml"])
    assert [f"warning: {note}\n" for note in options.notes] == [said]


def test_the_files_of_an_ssl_endpoint_are_loaded(check):
    main(["certs", ".", "--hosts=zk1"])
    for key, status in ("member-1", 0), ("client", 1):
        assert check(f"api.listen = 'ssl:0:privateKey={key}.key:certKey=member-1.crt'", "--file-only")[0] == status
