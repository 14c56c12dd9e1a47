"""A directory of `znoded init` in git: what is committed, clones without keys, reverts, and the preview of an edit."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.deploy.init.directory import add, contents, edit, run, update
from tests.systems.ansible.manual import CHANGES, GIT_USER, blocks
from znoded.deploy.init import pki
from znoded.deploy.init.preview import preview

pytestmark = [pytest.mark.tier("ci"), pytest.mark.skipif(not shutil.which("git"), reason="needs git")]
HERE, HISTORY = Path(), Path("member-1/history")


def git(arguments):
    identity = "-c", "user.name=test", "-c", "user.email=test@example"
    return subprocess.check_output(["git", *identity, *arguments.split()], text=True).split()


def commit():
    git("add -A")
    git("commit -m Change")


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    """The cluster's directory is a folder of its repository."""
    git(f"init {tmp_path}/repository")
    assert run(f"init {tmp_path}/repository/prod --hosts a,b --clients app,db.backup") == 0
    monkeypatch.chdir(tmp_path / "repository/prod")
    commit()


def test_git_takes_all_but_secrets_and_data(capsys):
    Path(".gitignore").write_text("*.key\n!ca.key\nnotes")
    assert run("certs . --revoke app") == run("certs . --new-ca trust") == update() == 0
    public = {str(path) for path in contents(HERE) if path.suffix not in (".key", ".next", ".p12", ".password")}
    public.remove("db.backup.toml")  # it looks like a backup, and --update writes it again
    backups = "before-upgrade.backup", "before-upgrade-20270101T000000.backup", "last.backup.age"
    for name in *backups, "notes", "identity.txt", ".znoded-01", "member-1/zk.keytab", "member-1/data/meta", "1.log":
        pki.write_file(Path(name), b"secret")
    commit()
    assert set(git("ls-files")) == public
    assert (update(), git("status --short"), capsys.readouterr().err) == (0, [], "")


def test_a_clone_without_keys_makes_none(capsys):
    git("clean -fX")
    edit("cluster.toml", '"b"', '"c"')
    before = contents(HERE)
    of_certs = "--clients new", "--renew", "--revoke app"
    for command in "init . --hosts a,d", "init . --update", *(f"certs . {each}" for each in of_certs):
        assert (run(command), contents(HERE)) == (1, before), command
        assert "copy them from a colleague" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("removed", "command"),
    [("*.key", "certs . --new-ca trust"), ("*.crt", "init . --hosts a,b"), ("*", "init ."), ("*", "certs . --hosts a")],
)
def test_a_new_ca_in_a_clone_gets_a_warning(capsys, removed, command):
    git("clean -fX")
    for path in contents(HERE):
        if path.match(removed) and path.name != "cluster.toml":
            path.unlink()
    assert run(command) == 0
    assert "copy them from a colleague" in capsys.readouterr().err


def test_a_clone_generates_settings_and_names_its_missing_keys(capsys):
    git("clean -fX")
    add("settings", "backup.keep = 3")
    assert (update(), list(HERE.rglob("*.key"))) == (0, [])
    assert "keys of member-1, member-2 are missing" in capsys.readouterr().err


def test_a_next_ca_that_a_colleague_has_put_to_use_is_not_new():
    assert run("certs . --new-ca trust") == update() == 0
    left_over = Path("ca.next").read_text()
    assert run("certs . --new-ca sign") == run("certs . --new-ca finish") == update() == 0
    Path("ca.next").write_text(left_over)
    assert (run("certs . --new-ca sign"), run("certs . --new-ca trust")) == (1, 0)
    assert Path("ca.crt").read_text().count("BEGIN") == 2


def test_the_manual_gives_a_colleague_every_file_but_the_backups(tmp_path):
    assert run(f"init {tmp_path}/prod --hosts a") == run(f"certs {tmp_path}/prod --new-ca trust") == 0
    (tmp_path / "prod/before-upgrade.backup").touch()
    script = "".join([GIT_USER, *blocks(CHANGES, "Work in a team")]).replace("URL", "~/prod")
    environment = {"HOME": str(tmp_path), "PATH": os.environ["PATH"]}
    subprocess.run(["sh", "-ec", script], cwd=tmp_path / "prod", env=environment, check=True)
    compared = subprocess.run(["diff", "-rx", ".git", "prod", "prod-clone"], cwd=tmp_path, capture_output=True)
    assert compared.stdout == b"Only in prod: before-upgrade.backup\n"
    assert (tmp_path / "prod-clone/ca.key").stat().st_mode & 0o77 == 0


@pytest.mark.parametrize("written", [2, 4, 6])
def test_an_interrupted_first_run_is_completed(monkeypatch, written):
    write_file, left = pki.write_file, [None] * written
    with monkeypatch.context() as patch:
        patch.setattr(pki, "write_file", lambda *arguments: left.pop() or write_file(*arguments))
        with pytest.raises(IndexError):
            run("init new --hosts a,b")
    assert "new/ca.key" not in git("ls-files --others --exclude-standard")
    assert run("init new --hosts a,b") == 0


def test_a_revert_keeps_the_history_and_an_old_checkout_does_not_gain_it(monkeypatch):
    first = HISTORY.read_text()
    add("settings", "backup.keep = 3")
    assert update() == 0
    commit()
    installed = HISTORY.read_text()
    git("checkout HEAD~")
    assert (update(), HISTORY.read_text()) == (0, first)
    git("checkout -")
    git("revert --no-edit HEAD")
    with monkeypatch.context() as without_git:
        without_git.setenv("PATH", "")
        assert (update(), HISTORY.read_text()) == (0, first)
    expected = f"{installed}3{first[1:]}"
    with preview(HERE) as copy:
        assert (copy / HISTORY).read_text() == expected
    assert (update(), update(), HISTORY.read_text()) == (0, 0, expected)


def test_a_preview_has_the_update_and_leaves_the_directory_alone(tmp_path, capsys):
    with preview(HERE) as copy:
        assert copy is None
    Path("member-2").symlink_to(Path("member-2").rename(tmp_path / "elsewhere"))
    for name in "last.backup", "member-1/data/meta", "deployed":
        pki.write_file(Path(name), b"{}")
    add("members", '3 = {host = "c"}')
    before = contents(tmp_path)
    with preview(HERE) as copy:
        assert (contents(tmp_path), capsys.readouterr().out, copy.stat().st_mode & 0o77) == (before, "", 0)
        assert update() == 0
        made = {str(path.relative_to(copy)): content for path, content in contents(copy).items()}
    different = {name for name, content in made.items() if Path(name).read_bytes() != content}
    assert different == {"member-3/member-3.key", "member-3/member-3.crt", "member-3/history"}
    assert made["member-2/deployed"] == b"{}"
    assert not {"last.backup", "member-1/data/meta"} & made.keys()
    assert not copy.exists()
