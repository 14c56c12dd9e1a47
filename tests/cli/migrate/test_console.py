"""What `znoded migrate run` says at its end, and what it does when its terminal goes away."""

import os
import signal
from contextlib import nullcontext, redirect_stdout
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import click
import pytest

from tests.cli.scripted import marks
from znoded.cli.migrate import console
from znoded.migrate.in_place.work_dir import Mark


@pytest.fixture
def resume(monkeypatch):
    """Return a function that resumes a migration with these marks, whose steps are `work(terminal)`."""

    def resume(work, *reached, is_undo=False):
        start = Mock(ERRORS=console.start.ERRORS, find_plan=lambda *_: (Mock(), False))
        start.needs_confirmation.return_value = is_undo
        start.carry_out = lambda _plan, _work_dir, _options, terminal, _connect: work(terminal)
        monkeypatch.setattr(console, "start", start)
        monkeypatch.setattr(console, "work_dir_of", Path)
        monkeypatch.setattr(console, "WorkDir", lambda _: SimpleNamespace(has=reached.__contains__))
        console.run_migration("zoo.cfg", None, SimpleNamespace(is_undo=is_undo), is_dry=False)

    before = signal.getsignal(signal.SIGHUP)
    yield resume
    signal.signal(signal.SIGHUP, before)


def test_a_hangup_ends_a_run_only_before_the_agreement_and_not_under_nohup(resume):
    seen, handler = [], Mock()

    def hang_up(terminal):
        signal.raise_signal(signal.SIGHUP)
        seen.append(terminal.is_lost)

    for before, reached, outcome in [
        (handler, [], pytest.raises(click.Abort)),
        (handler, [Mark.AGREED], nullcontext()),
        (signal.SIG_IGN, [], nullcontext()),
    ]:
        signal.signal(signal.SIGHUP, before)
        with outcome:
            resume(hang_up, *reached)
        assert signal.getsignal(signal.SIGHUP) is before
    assert seen == [True, False]


def test_a_run_goes_on_when_its_output_fails(resume, capsys):
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "w", encoding="utf-8") as broken, redirect_stdout(broken):
        resume(lambda terminal: (terminal.echo("<lost>"), terminal.warn("<after>")))
    assert marks(capsys.readouterr().err) == ["after"]


def test_an_undo_begins_only_after_a_yes(resume, monkeypatch):
    monkeypatch.setattr("sys.stdin", Mock())
    for answer, outcome in (False, pytest.raises(click.ClickException)), (True, nullcontext()):
        monkeypatch.setattr(click, "confirm", Mock(return_value=answer))
        with outcome:
            resume(work := Mock(), is_undo=True)
        assert work.called == answer


def test_the_end_names_what_is_left_to_do(capsys):
    plan = SimpleNamespace(member_directories=["<data>", "<log>"], config_path="<config>", admin_options="<finish>")
    for unused, is_supervised, is_finished, named in [
        (["<unused>"], True, False, "unused config data log finish"),
        ([], False, True, "config data log"),
    ]:
        console.Terminal().show_done(plan, unused, is_supervised=is_supervised, is_finished=is_finished)
        text = capsys.readouterr().out
        assert (marks(text), "--start-command" in text) == (named.split(), not is_supervised)


def test_an_undo_names_the_directories_that_may_be_deleted(capsys):
    for data_dir, log_dir, left in ("/w/data", "", ["/w-old"]), ("/data", "/log", ["/w-old", "/data", "/log-old"]):
        console.Terminal().show_undone(SimpleNamespace(data_dir=data_dir, log_dir=log_dir), Path("/w"), Path("/w-old"))
        assert [word.strip(".") for word in capsys.readouterr().out.split() if word.startswith("/")] == left


def test_the_enter_key_alone_is_no_consent(resume, monkeypatch):
    monkeypatch.setattr("sys.stdin", Mock())
    monkeypatch.setattr("click.termui.visible_prompt_func", lambda _prompt: "")
    assert not console.Terminal().confirm("Restart?")
    with pytest.raises(click.ClickException):
        resume(Mock(), is_undo=True)
