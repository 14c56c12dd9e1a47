"""The processes that `znoded migrate run` starts and signals. A shell stands in for the member."""

from __future__ import annotations

import os
import signal
import sys
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from tests.migrate.in_place.host import OPTIONS
from tests.support.waiting import wait_until
from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place import log_writer
from znoded.migrate.in_place.processes import Process, arguments_of, ends_with_terminal, may_enter, member_pid
from znoded.migrate.in_place.start import check_commands
from znoded.migrate.in_place.work_dir import WorkDir


def test_each_command_is_checked_without_being_run(tmp_path):
    check_commands(replace(OPTIONS, stop_command=f"touch {tmp_path}/ran", start_command=None))
    assert not list(tmp_path.iterdir())
    for name, command, why in [("restart", " ", "empty"), ("stop", "if", "(?i:syntax)"), ("start", "", "empty")]:
        with pytest.raises(MigrationError, match=f"--{name}-command .*{why}"):
            check_commands(replace(OPTIONS, **{f"{name}_command": command}))


def test_the_output_of_a_command_is_the_printable_end_of_its_own(tmp_path):
    def run(command):
        process = Process.of_command(command, tmp_path / "log", "m.toml")
        wait_until(lambda: process.status() is not None)
        return process.status(), process.output()

    assert run("printf %03000d 7") == (0, f"\n  {7:02000}")
    assert run(r"cat; echo $ZNODED_MEMBER_CONFIG; printf 'a\033\377' >&2; exit 17") == (17, "\n  m.toml\n  a\ufffd")


def test_a_detached_member_has_its_own_session_its_lock_and_a_log(tmp_path, monkeypatch):
    script = f'#!/bin/sh\n[ "$1" = -I ] && exec "{sys.executable}" -S "$@"\necho "$@"\nsleep 600\n'
    (python := tmp_path / "python").write_text(script)
    python.chmod(0o700)
    monkeypatch.setattr(sys, "executable", str(python))
    work_dir, config = WorkDir(tmp_path), f"{tmp_path}/m.toml"
    with work_dir.lock("member") as lock:
        member = Process.of_member(tmp_path / "log", config, (os.getuid(), os.getgid()), lock)
    try:
        wait_until(member.output)
        assert (os.getsid(member.pid), ends_with_terminal(member.pid), work_dir.is_locked("member")) == (
            member.pid,
            False,
            True,
        )
        assert arguments_of(member.pid)[-2:] == ["--config", config]
        (tmp_path / "lock").write_text(f"{member.pid}\n")
        assert member_pid(str(tmp_path), config) == member.pid
    finally:
        member.end(signal.SIGKILL)
    assert (member.status(), member.output()) == (-signal.SIGKILL, f"\n  -m znoded serve --config {config}")
    assert (member_pid(str(tmp_path), config), arguments_of(member.pid), ends_with_terminal(member.pid)) == (
        None,
        [],
        False,
    )
    wait_until(lambda: not work_dir.is_locked("member"))


def test_a_lock_file_is_believed_only_of_a_member_of_the_user_who_wrote_it(tmp_path):
    for text, arguments, writer, pid in [
        ("77\n", ["serve", "--config=m.toml"], 71, 77),
        ("77\n", ["serve", "--config=m.toml"], 0, 77),
        ("77\n", ["serve", "--config=m.toml"], 73, None),
        ("77\n", ["serve", "other.toml"], 71, None),
        ("77\n", ["vi", "m.toml"], 71, None),
        ("", ["serve", "m.toml"], 71, None),
    ]:
        (tmp_path / "lock").write_text(text)
        owners = {f"{tmp_path}/lock": SimpleNamespace(st_uid=writer), "/proc/77": SimpleNamespace(st_uid=71)}
        system = SimpleNamespace(path=os.path, stat=owners.get)
        with patch.multiple("znoded.migrate.in_place.processes", os=system, arguments_of={77: arguments}.get):
            assert member_pid(str(tmp_path), "/etc/m.toml") == pid


def test_a_process_with_a_controlling_terminal_ends_with_it():
    for terminal in (0, 34816):
        with patch("pathlib.Path.read_bytes", return_value=b"77 (a) b) S 71 72 73 %d 74" % terminal):
            assert ends_with_terminal(77) == bool(terminal)


def test_root_acts_with_all_groups_of_the_members_user(tmp_path, monkeypatch):
    monkeypatch.setattr("os.geteuid", lambda: 0)
    monkeypatch.setattr("pwd.getpwuid", {71: SimpleNamespace(pw_name="ann")}.__getitem__)
    monkeypatch.setattr("os.getgrouplist", lambda name, group: {"ann": [group, 75]}[name])
    assert [may_enter(path, (0, 0)) for path in (tmp_path, tmp_path / "missing")] == [True, False]
    for user, groups in [(71, [72, 75]), (73, [72])]:
        with patch("subprocess.run") as run:
            may_enter(tmp_path, (user, 72))
        assert [run.call_args.kwargs[key] for key in ("user", "group", "extra_groups")] == [user, 72, groups]


def test_the_log_rotates_at_its_size_and_outlasts_sigterm_a_rename_and_a_write_error(tmp_path, monkeypatch):
    def chunks():
        yield from (b"lost", b"too")
        (tmp_path / "old/log").unlink()
        yield from (b"12345", b"abc")
        (tmp_path / "old").rename(tmp_path / "new")
        yield from (b"de", b"fghi", b"j", b"")

    (tmp_path / "old").mkdir()
    (tmp_path / "old/log").symlink_to("elsewhere")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(log_writer, "ROTATE_BYTES", 5)
    with patch("os.read", side_effect=chunks()), patch("sys.stdin"), patch("signal.signal") as handle:
        log_writer.main(f"{tmp_path}/old/log")
    handle.assert_called_with(signal.SIGTERM, signal.SIG_IGN)
    found = {each.name: (each.read_text(), each.stat().st_mode & 0o777) for each in tmp_path.glob("new/*")}
    assert found == {"log.1": ("abcde", 0o600), "log": ("fghij", 0o600)}
