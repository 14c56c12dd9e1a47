"""What each option of the installer does to a machine, and what a failing command leaves behind."""

import json
import shutil

import pytest

from tests.deploy.init.directory import contents, edit
from tests.deploy.installer.fake_machine import FakeMachine
from znoded.common.bootstrap_marks import BOOTSTRAP, DEPLOYED_RECORD, FIRST_START

STARTED, RESTARTED, UNDISTURBED, REFUSED = (0, ["start"]), (0, ["stop", "start"]), (0, []), (1, [])


@pytest.fixture
def empty(tmp_path, monkeypatch):
    return FakeMachine(tmp_path, monkeypatch)


@pytest.fixture
def machine(empty):
    """Its member runs, and has data."""
    assert empty.install() == STARTED
    (empty.data / "meta").write_text("cell 1234\n")
    return empty


def names(folder):
    return [each.name for each in folder.glob("*")]


def test_a_first_run_installs_private_files_and_allows_one_bootstrap(empty):
    assert empty.install() == STARTED
    key = empty.etc / "member-1.key"
    assert (key.read_text(), key.stat().st_mode & 0o777, empty.paths.unit.read_text()) == ("key", 0o640, "unit")
    assert f'data_dir = "{empty.data}"' in (empty.etc / "znoded.toml").read_text()
    assert (names(empty.data), empty.owners[empty.data], empty.is_enabled) == ([FIRST_START], "znoded:znoded", True)
    assert (empty.etc / DEPLOYED_RECORD).exists()
    (empty.data / "meta").write_text("cell 1234\n")
    assert (empty.install("--update"), names(empty.data)) == (UNDISTURBED, ["meta"])


def test_an_unfit_machine_or_option_changes_nothing(empty):
    before = contents(empty.root)
    for options in "--build", "--program bundle/member-1.key", "--update --program bundle", "--restore missing":
        assert empty.install(options) == REFUSED, options
    assert empty.install("--dry-run --restore bundle/ca.crt --identity missing") == REFUSED
    for empty.failing in {"systemctl"}, {"check-config"}, {"--file-only"}:
        assert empty.install() == REFUSED, empty.failing
    empty.failing, empty.uid = set(), "1000"
    assert (empty.install(), contents(empty.root)) == (REFUSED, before)


@pytest.mark.parametrize("failing", ["chgrp", "enable", "--strict", "start"])
def test_a_second_run_finishes_a_failed_first_one(empty, failing):
    empty.failing = {failing}
    assert empty.install() == REFUSED
    empty.failing = set()
    assert (empty.install(), names(empty.data)) == (STARTED, [FIRST_START])


def test_a_peek_needs_no_bundle_and_names_only_the_cluster_of_its_member(machine, capsys):
    def peek(options):
        capsys.readouterr()
        assert machine.install(f"--peek --run=b --waited=61.5 {options}") == UNDISTURBED
        return json.loads(capsys.readouterr().out)

    for path in machine.bundle.iterdir():
        path.unlink()
    assert machine.install("--run=a --claim=") == UNDISTURBED
    assert peek("") == {"name": "member-1", "cluster_id": "1234", "claim": {"run": "a", "is_active": True}}
    assert peek("--dry-run")["claim"] == {"run": "", "is_active": False}
    assert machine.install("--peek --run=a") == UNDISTURBED
    (machine.etc / "member-1.crt").rename(machine.etc / "member-2.crt")
    assert peek("")["cluster_id"] == ""


def test_only_an_update_restarts_the_server_for_a_new_setting(machine, capsys):
    edit("bundle/znoded.toml", "tick_ms = 2000", "tick_ms = 1234")
    edit("bundle/member-1.key", "key", "renewed")
    before = contents(machine.root)
    assert machine.install("--update --dry-run") == machine.install("--remove --dry-run") == UNDISTURBED
    assert "member-1: changes: files configuration restart\n" in capsys.readouterr().out
    assert contents(machine.root) == before
    for options, has_setting in ("", False), ("--replace", True):
        assert (machine.install(options), (machine.etc / "member-1.key").read_text()) == (UNDISTURBED, "renewed")
        assert ("tick_ms = 1234" in (machine.etc / "znoded.toml").read_text()) is has_setting
    machine.failing = {"--strict"}
    assert machine.install("--update") == REFUSED
    machine.failing = set()
    assert [machine.install("--update"), machine.install("--update")] == [RESTARTED, UNDISTURBED]
    assert [machine.install("--stop"), machine.install()] == [(0, ["stop"]), STARTED]
    assert "znoded.toml.edited" not in names(machine.etc)


@pytest.mark.parametrize(
    ("path", "old", "new"),
    [
        ("etc/znoded.toml", "tick_ms = 2000", "tick_ms = 1234"),
        ("etc/ca.crt", "ca", "ca\nfurther"),
        ("bundle/znoded.toml", "two.", "three."),
        ("bundle/znoded.toml", '"data"', '"{root}/elsewhere"'),
    ],
)
def test_it_takes_force_to_lose_an_edit_a_member_or_the_data(machine, path, old, new):
    edit(path, old, new.format(root=machine.root))
    before = contents(machine.etc)
    assert (machine.install("--update"), contents(machine.etc)) == (REFUSED, before)
    assert machine.install("--update --force")[0] == 0
    assert machine.install("--update") == UNDISTURBED
    kept = contents(machine.etc).get(machine.etc / "znoded.toml.edited")
    assert kept == (before[machine.root / path] if path == "etc/znoded.toml" else None)


def test_a_member_may_be_added_and_only_the_cluster_takes_that_back(machine):
    line = '3.peer = "three.invalid:2888"\n'
    edit("bundle/znoded.toml", "2.peer", f"{line}2.peer")
    assert machine.install("--update") == UNDISTURBED
    edit("bundle/znoded.toml", line, "")
    assert machine.install("--update") == REFUSED
    hosts = enumerate(["one.invalid:2888", "two.invalid:2888"], 1)
    machine.members = json.dumps(
        {"members": [{"number": n, "peer": h, "role": "voter", "client": ""} for n, h in hosts]}
    )
    assert machine.install("--update") == UNDISTURBED
    edit("bundle/znoded.toml", "2.peer", f"{line}2.peer")
    assert machine.install("--update") == REFUSED


def test_an_update_replaces_the_unit_and_the_ca_unless_they_were_edited(machine):
    unit = machine.paths.unit
    edit("bundle/znoded.service", "unit", "newer")
    edit("bundle/ca.crt", "ca", "renewed")
    assert (machine.install("--update"), unit.read_text()) == (RESTARTED, "newer")
    unit.write_text("edited")
    for options, text in ("--update", "edited"), ("--update", "edited"), ("--replace", "newer"):
        assert (machine.install(options), unit.read_text()) == (UNDISTURBED, text)


@pytest.mark.parametrize(
    ("options", "running", "outcome", "marks"),
    [
        ("", "one", REFUSED, []),
        ("--force", "", REFUSED, []),
        ("", "two", STARTED, []),
        ("--join", "", STARTED, []),
        ("--bootstrap", "", STARTED, [BOOTSTRAP]),
    ],
)
def test_a_member_that_lost_its_data_bootstraps_only_if_told_to(machine, options, running, outcome, marks):
    shutil.rmtree(machine.data)
    machine.is_running, machine.listening = False, {(f"{running}.invalid", 2888)}
    assert (machine.install(options), names(machine.data)) == (outcome, marks)


def test_a_backup_is_restored_once_and_a_failure_starts_no_empty_member(empty):
    backup, options = empty.root / "backup", "--restore backup --identity bundle/member-1.key"
    backup.write_text("first")
    empty.install()
    empty.failing = {"restore"}
    assert (empty.install(options), empty.is_enabled, empty.is_running, names(empty.data)) == (
        REFUSED,
        False,
        False,
        [],
    )
    empty.failing = set()
    assert empty.install(options) == (0, [(str(backup), "key", "https://s3.invalid"), "start"])
    assert (empty.owners[empty.data], empty.install(options)) == ("znoded:znoded", UNDISTURBED)
    backup.write_text("second")
    assert empty.install(options) == empty.install("--restore s3://bucket/other --force") == REFUSED


def test_an_older_list_brings_no_revoked_key_back(machine):
    def listed(keys):
        return (
            "".join(f"Revoked key {key}\n" for key in keys)
            + f"-----BEGIN X509 CRL-----\n{keys}\n-----END X509 CRL-----\n"
        )

    for bundled, installed in ("a", ["a"]), ("ab", ["ab"]), ("a", ["ab", "a"]), ("a", ["ab", "a"]), ("abc", ["abc"]):
        (machine.bundle / "ca.crl").write_text(listed(bundled))
        assert (machine.install(), (machine.etc / "ca.crl").read_text()) == (
            UNDISTURBED,
            "".join(map(listed, installed)),
        )


@pytest.mark.parametrize("source", ["new", "new/znoded-9.whl"])
def test_a_server_is_stopped_only_for_a_new_program_that_works(machine, source):
    (machine.root / "new").mkdir()
    (machine.root / "new/znoded-9.whl").write_text("wheel")
    options, machine.failing = f"--update --program {source}", {"env"}
    assert machine.install(options) == (1, ["build"])
    machine.failing = set()
    replaced = ["stop", "uninstall znoded", "install znoded-9.whl", "start"]
    assert [machine.install(options), machine.install(options)] == [(0, ["build", *replaced]), UNDISTURBED]
    edit("new/znoded-9.whl", "wheel", "newer")
    assert machine.install("--run first --claim=") == UNDISTURBED
    assert machine.install(f"--run first --build --program {source}") == (0, ["build"])
    assert [machine.install(f"--run {run} {options}") for run in ("second", "first")] == [REFUSED, (0, replaced)]


def test_a_member_before_the_last_release_takes_only_an_upgrade_while_it_is_stopped(machine, capsys):
    (machine.root / "znoded-9.whl").write_text("wheel")
    machine.release, upgrade = "0.9.0", "--update --program znoded-9.whl"
    assert machine.install(upgrade) == machine.install(f"{upgrade} --force") == machine.install() == REFUSED
    assert "member-1 has znoded 0.9.0" in capsys.readouterr().err
    assert [machine.install("--stop"), machine.install("--update")] == [(0, ["stop"]), REFUSED]
    assert machine.install(upgrade) == (0, ["build", "uninstall znoded", "install znoded-9.whl", "start"])


def test_a_report_has_the_machines_facts(machine, capsys):
    capsys.readouterr()
    assert machine.install("--report") == UNDISTURBED
    report = json.loads(capsys.readouterr().out)
    assert (report["name"], report["is_running"], report["data"]["cluster_id"]) == ("member-1", True, "1234")


@pytest.mark.parametrize("data", ["unreadable", "of another member"])
def test_a_removal_needs_no_force_for_wrong_data(machine, data):
    meta = machine.data / "meta"
    meta.write_text("cell 1234\nmember 2\nincarnation 1\n")
    if data == "unreadable":
        meta.unlink()
        meta.mkdir()
    assert machine.install("--update") == REFUSED
    assert (machine.install("--remove")[0], machine.is_running, machine.etc.exists()) == (0, False, False)


def test_a_removal_keeps_the_files_and_spares_another_cluster(machine):
    (machine.bundle / "deployed").write_text('{"cluster_id": "5678", "peers": ["spare.invalid:2888"]}')
    assert (machine.install("--remove"), machine.is_running) == (REFUSED, True)
    assert machine.install("--remove --force")[0] == machine.install("--remove")[0] == 0
    assert (machine.is_running, machine.is_enabled) == (False, False)
    assert not any(path.exists() for path in (machine.etc, machine.data, machine.paths.unit))
    kept = *machine.root.glob("etc.removed-*/member-1.key"), *machine.root.glob("state/data.removed-*/meta")
    assert [path.read_text() for path in kept] == ["key", "cell 1234\n"]
