"""How `znoded lock` ends for each way in which its holder does."""

import os
import signal
import sys

import click
import pytest

from tests.support.waiting import WAIT_TIMEOUT_S
from znoded.cli.lock.holder_process import Outcome, run_holder

pytestmark = pytest.mark.filterwarnings("ignore:.*multi-threaded:DeprecationWarning")


@pytest.fixture
def run(tmp_path):
    """Return a function that runs a holder in a new session, and returns the exit code and standard error."""

    def run(hold):
        reader, writer = os.pipe()
        if not (pid := os.fork()):
            try:
                os.setsid()
                signal.set_wakeup_fd(-1)  # it is the reactor's
                os.dup2(os.open(tmp_path / "errors", os.O_WRONLY | os.O_CREAT), 2)
                sys.stderr = os.fdopen(2, "w", buffering=1)
                signal.signal(signal.SIGTERM, signal.SIG_DFL)
                os._exit(run_holder(hold, Outcome(76, "killed")))
            finally:
                os._exit(99)
        os.close(writer)
        os.read(reader, 1)  # until all forked processes are gone
        os.close(reader)
        return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]), (tmp_path / "errors").read_text().strip()

    return run


@pytest.mark.parametrize(
    ("error", "status"), [(click.UsageError("why"), 2), (OSError(5, "why"), 1), (TypeError("why"), 1)]
)
def test_an_error_is_reported(run, error, status):
    def hold(_caller):
        raise error

    code, text = run(hold)
    assert (code, "why" in text, "Traceback" in text) == (status, True, isinstance(error, TypeError))


def test_the_command_does_not_outlive_a_killed_holder(run, tmp_path):
    def hold(_caller):
        (tmp_path / "pid").write_text(str(os.posix_spawnp("sleep", ["sleep", "600"], os.environ)))
        signal.raise_signal(signal.SIGKILL)

    assert run(hold) == (76, "killed")
    assert not os.path.exists(f"/proc/{(tmp_path / 'pid').read_text()}")


def test_a_message_still_arrives_after_the_caller_has_its_status(run):
    assert run(lambda caller: caller.detach(3) or Outcome(76, "stopped")) == (3, "stopped")


def test_a_holder_cleans_up_after_its_report(run, tmp_path):
    assert run(lambda caller: caller.finish_after(Outcome(5, "cut off"), (tmp_path / "clean").touch)) == (5, "cut off")
    assert (tmp_path / "clean").exists()


@pytest.mark.parametrize(("status", "code"), [(143, -signal.SIGTERM), (4, 4)])
def test_the_caller_dies_of_a_signal_only_if_the_command_did(run, status, code):
    def hold(caller):
        assert os.getpgrp() == os.getpid()
        caller.listen(lambda *sent: caller.finish(Outcome(status, str(sent))), sys.exit)
        os.kill(os.getppid(), signal.SIGTERM)
        signal.sigtimedwait((), WAIT_TIMEOUT_S)

    assert run(hold) == (code, "(15, False)")
