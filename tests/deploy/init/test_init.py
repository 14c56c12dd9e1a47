"""`znoded init`. The tests of docs/operate/cluster.md run its bundles."""

import shutil
import stat

import pytest

from tests.deploy.init.directory import contents, peers
from tests.support.bundles import Operator
from znoded.command import main
from znoded.config import load_toml


def init(directory, arguments):
    return main(["init", str(directory), *arguments.split()])


def test_each_bundle_has_only_its_own_key_and_is_usable_wherever_it_is(tmp_path, capsys):
    assert init(tmp_path / "c", "--hosts ZK1.example+10.0.0.1,192.0.2.2,[fd00::3] --proxies p --zones a,b,c,b") == 0
    secrets = [path for path in contents(tmp_path) if path.suffix in (".key", ".password") or path.name == "app.p12"]
    assert {stat.S_IMODE(path.stat().st_mode) for path in secrets} == {0o600}
    for name, zone in {"member-1": "a", "member-2": "b", "member-3": "c", "proxy-1": "b"}.items():
        bundle = (tmp_path / "c" / name).rename(tmp_path / f"moved {name}")
        assert [path.name for path, text in contents(bundle).items() if b"PRIVATE KEY" in text] == [f"{name}.key"]
        assert main(["check-config", "--file-only", f"{bundle}/znoded.toml"]) == 0
        out, err = capsys.readouterr()
        assert (out.count("certificate required"), err) == (out.count("every interface"), "")
        assert f"In zone {zone}" in out
        assert ("znoded proxy --config" in (bundle / "znoded.service").read_text()) == (name == "proxy-1")


@pytest.mark.tier("servers")
def test_the_installer_starts_a_server_only_once_its_paths_are_there(tmp_path):
    install = "tar -c member-1 | ssh zk1.example 'tar -x && sudo sh member-1/install.sh'"
    with Operator(tmp_path) as operator:
        operator.run("znoded init c --hosts zk1.example")
        file = tmp_path / "c/member-1/znoded.toml"
        file.write_text(f'audit = {{enabled = true, file = "{tmp_path}/audit/log"}}\n{file.read_text()}')
        assert "audit.file: cannot write" in operator.run(f"! {install}", "c")
        assert not list(tmp_path.glob("machines/*/journal"))
        (tmp_path / "audit").mkdir()
        assert "is running" in operator.run(install, "c")


def test_an_option_s_path_starts_at_the_working_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    init("c", "--hosts a")
    assert load_toml("c/member-1/znoded.toml").data_dir == f"{tmp_path}/c/member-1/data"
    assert load_toml("c/member-1/znoded.toml", {"data_dir": "other"}).data_dir == f"{tmp_path}/other"


@pytest.mark.tier("ci")
@pytest.mark.parametrize("hosts", ["a,b,c,d", "d", "d,c,b,a", "a,d"])
def test_a_second_run_adds_a_host_and_replaces_nothing(tmp_path, capsys, hosts):
    init(tmp_path, "--hosts a+10.0.0.1,b,c --zones x,y,z")
    (tmp_path / "admin.toml").write_text("# edited")
    before = contents(tmp_path)
    assert init(tmp_path, f"--hosts {hosts}") == 0
    changed = {path.relative_to(tmp_path).parts[0] for path, _ in contents(tmp_path).items() - before.items()}
    assert changed == {"member-4", "cluster.toml", "generated.json"}
    assert peers(tmp_path / "member-4") == dict(enumerate("abcd", 1))
    out = capsys.readouterr().out
    assert "members add 'server.4=d:2888'" in out


def test_certs_renews_a_bundle_by_its_host_and_adds_none(tmp_path):
    init(tmp_path, "--hosts a,b,c")
    (tmp_path / "other.crt").write_text("somebody else's")
    before = contents(tmp_path)
    for arguments, status in ("--renew --hosts=b", 0), ("--renew --clients=ap", 1), ("--proxies=p", 2):
        assert main(["certs", str(tmp_path), *arguments.split()]) == status
    assert [path.name for path, _ in contents(tmp_path).items() - before.items()] == ["member-2.crt"]


def test_a_lost_bundle_is_made_again(tmp_path):
    init(tmp_path, "--hosts a,b,c")
    shutil.rmtree(tmp_path / "member-3")
    assert init(tmp_path, "--hosts a,b,c") == 0
    assert peers(tmp_path / "member-3") == peers(tmp_path / "member-1")


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [
        ("", "Missing option"),
        ("--hosts a,b,A", "used twice"),
        ("--hosts a --proxies a", "used twice"),
        ("--hosts localhost,127.0.0.1", "used twice"),
        ("--hosts a,127.0.0.1", "cannot reach"),
        ("--hosts 0.0.0.0", "not a host"),
        ("--hosts a-", "not a host"),
        ("--hosts fe80::1%$(id)", "not a host"),
        ("--hosts a:2888", "without a port"),
        ("--hosts a,b --zones x", "1 zone for 2 hosts"),
        ('--hosts a --zones x"', "is invalid"),
        ("--hosts a --clients A", "could pass for member-1"),
        ("--hosts a --clients proxy.znoded.invalid", "could pass for a proxy"),
        ("--hosts a --clients prometheus", "name of a bundle"),
    ],
)
def test_bad_input_writes_nothing(tmp_path, capsys, arguments, cause):
    assert init(tmp_path / "c", arguments) != 0
    assert cause in capsys.readouterr().err
    assert not (tmp_path / "c").exists()
