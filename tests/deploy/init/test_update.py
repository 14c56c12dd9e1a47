"""`znoded init --update`: cluster.toml, hand edits, the adoption of bundles, and a new CA."""

import re
import shutil
import subprocess
import tarfile
import tomllib
from pathlib import Path

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives.serialization import pkcs12

from tests.deploy.init.directory import add, contents, edit, peers, run, update
from tests.support.server_process import ROOT
from znoded.command import main
from znoded.config import load_toml
from znoded.deploy.init import pki
from znoded.deploy.init.pki import Pki

pytestmark = pytest.mark.tier("ci")


HERE = Path()


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert run("init . --hosts a,b,c --proxies p") == 0


def tables(name):
    return tomllib.loads(Path(name).read_text())


def changed_since(before):
    return {str(path) for path, _ in contents(HERE).items() ^ before.items()}


def certificates(name):
    return x509.load_pem_x509_certificates(Path(name).read_bytes())


def forget_the_description():
    for name in "cluster.toml", "generated.json", "inventory.yml", "deploy.yml", *HERE.glob("*/history"):
        Path(name).unlink()


def test_only_what_an_edit_concerns_changes(capsys):
    before = contents(HERE)
    assert (update(), changed_since(before)) == (0, set())
    add("settings", 'member-2.logging.level = "debug"')
    assert (run("init . --update --dry-run"), changed_since(before)) == (0, {"cluster.toml"})
    assert '+level = "debug"' in capsys.readouterr().out
    assert update() == 0
    assert changed_since(before) == {"cluster.toml", "generated.json", "member-2/znoded.toml", "member-2/history"}


def test_the_example_of_the_reference_works():
    page = (ROOT / "docs/reference/cluster-file.md").read_text()
    Path("cluster.toml").write_text(re.search(r"```toml\n(.*?)```", page, re.DOTALL)[1])
    assert update() == 0
    first, second, proxy = (tables(f"{name}/znoded.toml") for name in ("member-1", "member-2", "proxy-1"))
    assert first["auth"]["superusers"] == ["x509:CN=admin", "x509:CN=oncall"]
    assert (first["backup"]["keep"], "api" in first, "api" in second, "backup" in proxy) == (48, True, False, False)
    assert (second["logging"], proxy["logging"]) == ({"format": "json", "level": "debug"}, {"format": "json"})
    assert tables("oncall.toml")["tls_key"] == "oncall.key"
    assert Path("billing.p12").exists()


@pytest.mark.tier("test", page="operate/changes.md")
def test_all_lists_follow_the_members_and_keys_and_numbers_stay(capsys):
    before = contents(HERE)
    edit("admin.toml", "tls_ca", "timeout = 30\ntls_ca")
    edit("cluster.toml", '2 = {host = "b"}', '4 = {host = "fd00::4"}')
    edit("cluster.toml", '"c"', '"c+10.0.0.3"')
    add("settings", 'member-4.client.tls.listen = ["[fd00::4]:3281"]')
    assert update() == 0
    assert "--revoke member-2" in capsys.readouterr().err
    assert [name for name in changed_since(before) if name.endswith(".key")] == ["member-4/member-4.key"]
    assert peers("member-1") == peers("member-4") == {1: "a", 3: "c", 4: "[fd00::4]"}
    assert tables("admin.toml").items() > {("timeout", 30), ("hosts", "a:2281,c:2281,[fd00::4]:3281")}
    assert '"c:7000", "[fd00::4]:7000"' in Path("prometheus/prometheus.yml").read_text()
    assert yaml.safe_load(Path("inventory.yml").read_text())["removed"]["hosts"] == {"member-2": {"ansible_host": "b"}}


def test_another_machine_gets_another_key_and_the_old_one_can_be_revoked():
    (old,) = certificates("member-3/member-3.crt")
    edit("cluster.toml", '"c"', '"d"')
    assert update() == run("certs . --revoke member-3-c") == 0
    assert certificates("member-3/member-3.crt")[0].public_key() != old.public_key()
    assert (pki.Pki(HERE).needs_key("member-3-c"), pki.Pki(HERE).needs_key("member-3")) == (True, False)


def test_the_commands_of_0_6_add_to_the_description_and_keep_its_comments():
    edit("cluster.toml", '3 = {host = "c"}', "# c is gone")
    assert update() == run("init . --hosts d") == run("certs . --clients billing") == update() == 0
    assert "# c is gone" in Path("cluster.toml").read_text()
    assert (tables("cluster.toml")["clients"], list(peers("member-1"))) == (["app", "billing"], [1, 2, 4])


def test_an_edited_configuration_stops_the_update_until_the_description_has_the_edit(capsys):
    edit("member-3/znoded.toml", "[backup]", "[backup]\nkeep = 3  # a small disk")
    edit("cluster.toml", '"app"', '"app", "new"')
    before = contents(HERE)
    assert (update(), changed_since(before)) == (1, set())
    assert "keep = 3" in capsys.readouterr().err
    add("settings", "backup.keep = 3")
    assert update() == 0
    assert "a small disk" in Path("member-3/znoded.toml.edited").read_text()


def test_adoption_keeps_every_setting():
    forget_the_description()
    assert run("certs . --clients oncall") == 0
    for number in 1, 2, 3:
        edit(f"member-{number}/znoded.toml", '"x509:CN=admin"', '"x509:CN=admin", "x509:CN=oncall", "sasl:ops"')
    edit("member-1/znoded.toml", "[proxy]", '[auth.sasl_users]\n"j.doe" = "secret"\n[proxy]')
    edit("member-2/znoded.toml", 'require = ["x509"]', "")
    edit("proxy-1/znoded.toml", "[client]", "[client]\nworkers = 2")
    before, files = {path: load_toml(str(path)) for path in HERE.glob("*/znoded.toml")}, contents(HERE)
    assert (run("init . --dry-run"), changed_since(files)) == (0, set())
    assert update() == 0
    assert {path: load_toml(str(path)) for path in before} == before
    assert tables("cluster.toml")["operators"] == ["admin", "oncall"]
    files = contents(HERE)
    assert (update(), changed_since(files)) == (0, set())


def test_adoption_finds_added_and_replaced_members():
    forget_the_description()
    assert run("init . --hosts d") == 0
    assert not Path("cluster.toml").exists()
    edit("member-4/znoded.toml", '3 = { peer = "c:2888" }', "")
    edit("member-2/znoded.toml", '"b:2888"', '"b:2888", priority = 200')
    assert update() == 0
    assert tables("cluster.toml")["members"] == {
        "1": {"host": "a"},
        "2": {"host": "b", "priority": 200},
        "4": {"host": "d"},
    }
    assert tables("admin.toml")["hosts"] == "a:2281,b:2281,d:2281"
    assert tables("proxy-1/znoded.toml")["proxy"]["upstream"] == ["a:2888", "b:2888", "d:2888"]


def test_adoption_leaves_out_a_member_that_a_list_skips_and_names_the_other_lists(capsys):
    forget_the_description()
    assert run("init . --hosts d") == run("certs . --new-ca trust") == 0
    assert run("certs . --new-ca sign") == 1
    edit("member-1/znoded.toml", '3 = { peer = "c:', '4 = { peer = "d:')
    edit("admin.toml", "a:2281,b:2281,c:2281", "p:2281")
    assert update() == run("init . --hosts e") == 0
    assert list(peers("member-2")) == [1, 2, 4]
    assert "member-4 lists 1=a:2888 2=b:2888 3=c:2888" in capsys.readouterr().err
    assert tables("admin.toml")["hosts"] == "p:2281"
    assert Path("member-5/deployed").exists()


@pytest.mark.skipif(not (ROOT / ".git").exists(), reason="needs git's list of files")
def test_the_program_has_every_file_of_the_package():
    assert run("init . --update --program .") == 2
    assert main(["init", ".", "--update", "--program", str(ROOT)]) == 0
    tracked = subprocess.check_output(["git", "ls-files", "znoded", "twisted", "conf"], cwd=ROOT, text=True).split()
    with tarfile.open("znoded.tar") as archive:
        assert set(tracked) - set(archive.getnames()) == set()


def test_a_revocation_fails_while_the_key_of_the_last_ca_stays_valid(capsys):
    assert run("certs . --new-ca trust") == update() == run("certs . --new-ca sign") == 0
    assert (run("certs . --revoke app"), Pki(Path()).needs_key("app")) == (1, True)
    assert "stay valid until `--new-ca finish`" in capsys.readouterr().err


def test_each_step_of_a_new_ca_works_with_the_one_before():
    def state():
        own = [
            certificates(f"{name}.crt")[0].issuer for name in ("admin", "member-1/member-1", "prometheus/prometheus")
        ]
        return set(own), {each.subject for each in certificates("member-2/metrics-clients.crt")}

    assert run("certs . --revoke app") == 0
    first = last = state()
    for step, too_early in ("trust", "sign"), ("sign", "finish"), ("finish", "trust"):
        assert run(f"certs . --new-ca {too_early}") == 1
        assert run(f"certs . --new-ca {step}") == run(f"certs . --new-ca {step}") == update() == 0
        assert state()[0] | last[0] <= state()[1] & last[1]
        stored = pkcs12.load_pkcs12(Path("ca.p12").read_bytes(), b"changeit").additional_certs
        assert {each.certificate for each in stored} == set(certificates("ca.crt"))
        last = state()
    assert not first[1] & last[1]
    assert run("certs . --renew") == run("certs . --revoke app") == 0


@pytest.mark.tier("units")
def test_an_interrupted_signing_is_completed(tmp_path_factory, monkeypatch):
    assert run("certs . --new-ca trust") == update() == 0
    write_file = pki.write_file
    for allowed in range(9):
        copy, left = shutil.copytree(HERE, tmp_path_factory.mktemp("copy") / "c"), [None] * allowed
        with monkeypatch.context() as patch:
            patch.setattr(pki, "write_file", lambda *arguments, left=left: left.pop() or write_file(*arguments))
            with pytest.raises(IndexError):
                pki.Pki(copy).sign_with_new_ca(30)
        assert run(f"certs {copy} --new-ca sign") == run(f"certs {copy} --new-ca finish") == 0
        store = pkcs12.load_pkcs12((copy / "admin.p12").read_bytes(), (copy / "admin.password").read_bytes())
        (ca,) = certificates(copy / "ca.crt")
        store.cert.certificate.verify_directly_issued_by(ca)


def test_the_web_page_of_a_new_cluster_edits_and_takes_further_keys():
    add("settings", 'admin.optional = true\nlogging.level = "debug"')
    assert (run("init . --clients late"), update()) == (0, 0)
    for name in "member-1", "proxy-1":
        assert tables(f"{name}/znoded.toml")["admin"].items() >= {"edit": True, "optional": True}.items()


def test_the_web_page_of_an_older_cluster_stays_read_only():
    edit("cluster.toml", "admin.edit", "# admin.edit")
    assert update() == 0
    forget_the_description()
    for command in "init . --hosts d", "init . --update", "init . --hosts e":
        assert run(command) == 0
        assert not [path for path in HERE.glob("*/znoded.toml") if "edit" in tables(path)["admin"]], command
