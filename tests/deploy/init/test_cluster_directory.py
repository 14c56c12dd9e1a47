"""What an update of a cluster's directory plans, writes and warns of, and its preview."""

import re
import shutil
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

import click
import pytest
import yaml

from tests.config.messages import mentions
from tests.deploy.init.directory import add, contents, edit
from znoded.deploy.init import cluster_directory
from znoded.deploy.init.cluster_directory import make_keys, plan_update, read_cluster, update
from znoded.deploy.init.generated_files import GeneratedFiles
from znoded.deploy.init.pki import Pki, write_file
from znoded.deploy.init.preview import preview

pytestmark = [pytest.mark.tier("ci"), pytest.mark.usefixtures("in_cluster_directory")]
HERE = Path()
PKI = Pki(HERE)
SERVERS = "member-1", "member-2", "proxy-1"
HISTORIES = [f"{name}/history" for name in SERVERS]


def changed_since(before):
    return {str(path) for path, _ in contents(HERE).items() ^ before.items()}


def test_only_the_metrics_port_trusts_the_ca_of_prometheus():
    ca, for_metrics = Path("ca.crt").read_text(), Path("metrics-ca.crt").read_text()
    assert [Path("member-2", name).read_text() for name in ("ca.crt", "metrics-clients.crt")] == [ca, ca + for_metrics]


def test_a_dry_run_names_what_an_update_then_writes(capsys):
    add("settings", 'member-2.logging.level = "debug"')
    edit("cluster.toml", '["admin"]', '["admin", "app"]')
    edit("cluster.toml", '["app"]', '["new"]')
    Path(".gitignore").write_text("notes\n")
    before = contents(HERE)
    update(HERE, 30, b"program", is_dry_run=True)
    shown = capsys.readouterr().out
    assert mentions(shown, 'new.crt znoded.tar member-2/znoded.toml +level "debug" app.toml +*.key')
    assert (changed_since(before), re.findall("tls_key|deploy|-notes", shown)) == (set(), [])
    update(HERE, 30, b"program", is_dry_run=False)
    texts = ["member-1/znoded.toml", "member-2/znoded.toml", "app.toml", ".gitignore", *HISTORIES]
    assert changed_since(before) == {
        *texts,
        "generated.json",
        "znoded.tar",
        "new.crt",
        "new.key",
        "new.p12",
        "new.toml",
        "new.password",
    }
    assert mentions(capsys.readouterr().out, " ".join(["new.crt", "znoded.tar", *texts]))
    assert round((PKI.expiry("new") - datetime.now(UTC)) / timedelta(days=1)) == 30
    before = contents(HERE)
    update(Path.cwd(), 30, b"program", is_dry_run=False)
    out, err = capsys.readouterr()
    assert (changed_since(before), str(Path.cwd()) in out, err) == (set(), True, "")


def test_a_certificate_is_made_if_it_is_missing_revoked_or_lacks_a_name(quick_path):
    foreign = Pki(quick_path / "other")
    foreign.add_ca("ca")
    foreign.add("guest", [], 30)
    shutil.copy(foreign.path("guest"), HERE)
    shutil.rmtree("prometheus")
    PKI.revoke(["app"])
    for old, new in ("a+10.0.0.1", "a"), ('"b"', '"b+alias"'), ('"app"', '"app", "guest"'):
        edit("cluster.toml", old, new)
    add("proxies", '7 = {host = "q"}')
    new = plan_update(HERE).new
    assert new == {"member-2": ["b", "alias"], "proxy-7": ["q", "proxy.znoded.invalid"], "prometheus": [], "app": []}
    before = contents(HERE)
    make_keys(HERE, new | {"admin": []}, 30)
    bundled = {
        f"{name}/{file}" for name in ("proxy-7", "prometheus") for file in (f"{name}.crt", f"{name}.key", "ca.crl")
    }
    assert changed_since(before) == {"member-2/member-2.crt", "app.crt", "app.key", "app.p12", *bundled}
    assert {name: PKI.hosts_of(name) for name in new} == new
    Path("ca.crt").unlink()
    assert PKI.holders() == ["prometheus"]  # the CA for metrics has signed no other


def test_a_refused_update_or_preview_writes_nothing():
    def check(named):
        before = contents(HERE)
        with pytest.raises(click.ClickException, match=named):
            update(Path.cwd(), 30, b"program", is_dry_run=False)
        with pytest.raises(click.ClickException, match=named), preview(Path.cwd()):
            pass
        assert changed_since(before) == set()

    add("settings", 'admin.listen = ":2281"')
    check("admin.listen.*client.tls.listen")
    edit("cluster.toml", ":2281", ":8080")
    edit("cluster.toml", '"app"', '"proxy-1"')
    check("proxy-1")
    edit("cluster.toml", '"proxy-1"', '"10.0.0.1"')
    check("10.0.0.1.*member-1")
    edit("cluster.toml", '"10.0.0.1"', '"app"')
    Path("app.crt").unlink()
    check("prod/app.crt")
    shutil.rmtree("prometheus")
    Path("ca.key").unlink()
    check("prod/ca.key")
    Path("ca.crt").unlink()
    check("prod.*Work in a team")
    Path("metrics-ca.crt").rename("ca.crt")
    check("prod.*Work in a team")
    Path("ca.key").touch()
    check("prod .*`znoded init`")


def test_a_description_or_an_installer_without_the_key_of_the_ca_is_a_clone(quick_path):
    for number, name in enumerate(("cluster.toml", "member-7/install.sh")):
        directory = quick_path / str(number)
        write_file(directory / "cluster.toml", b"# operators = []\nmember = 1")
        assert not cluster_directory.is_clone(directory)
        write_file(directory / name, b"# A cluster.\n operators = []")
        assert cluster_directory.is_clone(directory)


def test_warnings_name_the_keys_that_are_missing_expired_or_not_listed(capsys, monkeypatch):
    for name in "old", "older", "revoked", "app":
        PKI.add(name, [], 10)
    PKI.revoke(["revoked"])
    for name in "admin.key", "proxy-1/proxy-1.key":
        Path(name).unlink()
    later = datetime.now(UTC) + timedelta(days=11)
    monkeypatch.setattr(cluster_directory, "datetime", SimpleNamespace(now=lambda _: later))
    update(HERE, 30, None, is_dry_run=True)
    err = capsys.readouterr().err
    assert [re.findall(rf"\b(?:{'|'.join(PKI.holders())})\b", line) for line in err.splitlines()] == [
        ["proxy-1"],
        ["app"],
        ["old", "older"],
    ]
    assert err.endswith("znoded certs . --revoke old,older\n")
    with preview(HERE):
        assert capsys.readouterr().err.endswith(err)


@pytest.mark.skipif(not shutil.which("git"), reason="needs git")
def test_a_key_in_git_or_with_an_unusual_name_gets_a_warning(capsys):
    subprocess.run("git init && git add --force admin.p12 ca.p12", shell=True, check=True, capture_output=True)
    shutil.copy("ca.key", "spare")
    update(HERE, 30, None, is_dry_run=True)
    assert re.findall(r"\w+\.(?:p12|key)|spare", capsys.readouterr().err) == ["admin.p12", "spare"]


def test_a_voter_without_a_client_address_beside_one_that_has_it_gets_a_warning(capsys):
    for keys, named in ("", ["7"]), (', client = "b:2281"', []), (', role = "learner"', []):
        text = f'operators = []\nmembers.5 = {{host = "a", client = "a:2281"}}\nmembers.7 = {{host = "b"{keys}}}'
        cluster_directory.generate(HERE, read_cluster(HERE, text))
        assert re.findall(r"\d+", capsys.readouterr().err) == named


def test_a_deleted_server_is_to_be_removed_while_it_is_installable():
    cluster = read_cluster(HERE, 'operators = []\nmembers.2.host = "b"')
    removed = yaml.safe_load(cluster_directory.generate(HERE, cluster)["inventory.yml"])["removed"]["hosts"]
    assert removed == {"member-1": {"ansible_host": "a"}, "proxy-1": {"ansible_host": "p"}}
    for name in "install.sh", "history", "proxy-1.crt":
        aside = Path("proxy-1", name).rename("aside")
        assert cluster_directory.deleted_servers(HERE, cluster) == {"member-1": "a"}
        aside.rename(f"proxy-1/{name}")


def test_edited_lists_follow_the_members_unless_a_profile_names_a_proxy():
    edit("admin.toml", "b:2281", "p:2281")
    edit("prometheus/prometheus.yml", "15s", "70s")
    edit("prometheus/prometheus.yml", "a:7000", "c:7000")
    edit("cluster.toml", '"b"', '"c"')
    files = plan_update(HERE).files
    assert mentions(files.text("prometheus/prometheus.yml"), "70s a:7000 c:7000 p:7000")
    assert mentions(files.text("admin.toml") + files.text("admin.toml.new"), "a:2281,p:2281 a:2281,c:2281")


@pytest.mark.parametrize("api", ["", 'api = "a:2380,c:2380"\n'])
def test_an_edited_profile_follows_the_members_with_or_without_api(api):
    if not api:
        edit("admin.toml", 'api = "a:2380,b:2380"\n', "")
    edit("admin.toml", "tls_ca", "timeout = 3\ntls_ca")
    edit("cluster.toml", '"b"', '"c"')
    assert f'hosts = "a:2281,c:2281"\n{api}timeout = 3\n' in plan_update(HERE).files.text("admin.toml")


def test_a_client_called_cluster_gets_no_profile():
    edit("cluster.toml", "clients = [", 'clients = ["cluster", ')
    assert "[members]" in plan_update(HERE).files.text("cluster.toml")


def test_a_history_gains_a_line_whenever_its_bundle_changes():
    def write(program=None):
        return cluster_directory.write(HERE, cluster, SERVERS, GeneratedFiles(HERE), program)

    edit("cluster.toml", '"b"', '"b", role = "learner", client = "front:71"')
    cluster = read_cluster(HERE)
    assert [write(each) for each in (None, None, b"one", None, b"two", b"one")] == [HISTORIES, []] * 2 + [HISTORIES] * 2
    for name in "znoded.toml", "member-2.crt", "ca.crt":
        Path("member-2", name).write_text("other")
        assert write() == ["member-2/history"]
    Path("ca.crl").write_text("revoked")
    assert write() == HISTORIES
    numbers, checksums, members = zip(*map(str.split, Path("member-2/history").read_text().splitlines()), strict=True)
    assert (numbers, set(map(len, checksums))) == (tuple("123456789"), {16})
    assert members[-1] == "1=a:2888/voter/,2=b:2888/learner/front:71"
    for mark in "", '{"cluster_id": "7"}':
        Path("deployed").write_text(mark)
        assert {name: Path(name).read_text().strip() for name in write()} == {
            f"{name}/deployed": mark for name in SERVERS
        }


def test_lines_that_git_took_from_a_history_come_back(monkeypatch):
    first, lost = Path("member-2/history").read_text().strip(), f"2 {'a' * 16} 1=a:2888/voter/"
    committed = {(HERE, "member-2/history"): [first, "<<<<<<< HEAD", lost]}
    monkeypatch.setattr(cluster_directory, "committed_lines", lambda *file: committed.get(file, []))
    update(HERE, 30, None, is_dry_run=False)
    assert Path("member-2/history").read_text().splitlines() == [first, lost, f"3{first[1:]}"]


def test_an_adopted_directory_keeps_its_old_files_and_counts_as_deployed(capsys):
    Path("cluster.toml").unlink()
    Path("generated.json").unlink()
    edit("member-2/znoded.toml", '"a:2888"', '"a:2888", zone = "stale"')
    before = contents(HERE)
    update(HERE, 30, None, is_dry_run=True)
    assert ('+operators = ["admin"]' in capsys.readouterr().out, changed_since(before)) == (True, set())
    update(HERE, 30, None, is_dry_run=False)
    bundled = {f"{name}/{file}" for name in SERVERS for file in ("deployed", "znoded.toml.adopted")}
    assert changed_since(before) == {"cluster.toml", "generated.json", "deployed", "member-2/znoded.toml", *bundled}
    assert Path("member-2/znoded.toml.adopted").read_bytes() == before[Path("member-2/znoded.toml")]


def test_adoption_keeps_the_cluster_id_of_a_deployed_directory():
    Path("cluster.toml").unlink()
    Path("deployed").write_text('{"cluster_id": "7"}')
    assert plan_update(HERE).files.text("deployed") == '{"cluster_id": "7"}'


def test_a_preview_is_a_private_copy_with_the_update_and_without_needless_secrets(capsys):
    for name in "last.backup", "member-1/data/meta", "member-1/zk.keytab", "deployed", "znoded.tar", "pkcs12.legacy":
        write_file(Path(name), b"{}")
    add("settings", "member-2.tick_ms = 70")
    before = contents(HERE)
    with preview(HERE) as copy:
        out, err = capsys.readouterr()
        assert (changed_since(before), out, copy.stat().st_mode & 0o77) == (set(), "", 0)
        made = {path.relative_to(copy): content for path, content in contents(copy).items()}
    update(HERE, 30, None, is_dry_run=False)
    assert {line.split()[-1] for line in err.splitlines()} == changed_since(before)
    assert changed_since(made) == {"last.backup", "member-1/data/meta", "ca.key", "ca.p12", "metrics-ca.key"}
    with preview(HERE) as unchanged:
        assert (unchanged, copy.exists()) == (None, False)


def test_a_preview_makes_new_keys_only_in_its_copy():
    add("members", '7 = {host = "c"}')
    shutil.rmtree("prometheus")
    edit("deploy.yml", "patience: 120", "patience: 600")
    before = contents(HERE)
    with preview(HERE) as copy:
        assert (Pki(copy).hosts_of("member-7"), Pki(copy).has_key("prometheus")) == (["c"], True)
        assert "patience: 600" in (copy / "deploy.yml").read_text()
    assert changed_since(before) == set()
