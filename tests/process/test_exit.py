"""How a process ends that cannot go on."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from tests.support.server_process import ROOT

PROGRAM = """
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from znoded.process import exit
{preparation}
reactor.callWhenRunning(exit.exit_in_failure, reactor, "the disk is gone")
reactor.run()
print("wound up")
"""


def run(preparation: str) -> subprocess.CompletedProcess[str]:
    program = PROGRAM.format(preparation=preparation)
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    return subprocess.run(
        [sys.executable, "-c", program], env=environment, capture_output=True, text=True, timeout=60, check=False
    )


def test_the_process_winds_up_and_its_status_tells_of_the_failure() -> None:
    ended = run("")
    assert ended.returncode == 1
    assert ended.stdout == "wound up\n"


@pytest.mark.tier("servers")
@pytest.mark.parametrize("waits_for", ["before", "during", "after"])
def test_a_part_that_never_winds_up_does_not_keep_the_process(waits_for: str) -> None:
    ended = run(f'exit.GRACE_S = 0.1; reactor.addSystemEventTrigger("{waits_for}", "shutdown", Deferred)')
    assert ended.returncode == 1


def test_a_failure_while_the_reactor_stops_still_tells() -> None:
    ended = run("reactor.callWhenRunning(reactor.stop)")
    assert ended.returncode == 1
    assert "Traceback" not in ended.stderr


def test_a_log_that_blocks_does_not_keep_the_process() -> None:
    blocks = "from twisted.logger import globalLogPublisher as p; import time; p.addObserver(lambda _: time.sleep(99))"
    assert run(f"exit.GRACE_S = 0.1; {blocks}").returncode == 1


OUT_OF_MEMORY = """
import resource, threading
from twisted.internet.threads import deferToThread
exit.exit_on_fatal_errors()
resource.setrlimit(resource.RLIMIT_AS, (1 << 29, 1 << 29))
held = []
def use_up(*_):
    while True:
        held.append(bytes(1 << 16))
{how}
reactor.run()
"""


@pytest.mark.tier("servers")
@pytest.mark.parametrize(
    "how",
    [
        "reactor.callLater(0, use_up)",
        "kept = Deferred().addCallback(use_up); reactor.callLater(0, kept.callback, None)",
        "deferToThread(use_up).addErrback(lambda _: None)",
        "threading.Thread(target=use_up).start()",
        "threading.stack_size(1 << 30); reactor.callLater(0, deferToThread, int)",
    ],
)
def test_out_of_memory_ends_the_process_wherever_it_happens(how: str) -> None:
    ended = run(OUT_OF_MEMORY.format(how=how))
    assert ended.returncode == 1
    assert "znoded is exiting: out of memory" in ended.stderr
