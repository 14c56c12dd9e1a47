"""Runs the cases of a scene side by side, and reports every one that fails."""

import inspect
import threading
import traceback
from contextlib import ExitStack
from functools import partial

import pytest

from tests.contract.locks.shared_servers import Case, SharedServers
from tests.contract.locks.table import cases
from tests.support.waiting import wait_until


class Run:
    """One case on its way through its script."""

    def __init__(self, shared, script, recipe, library, make_library):
        self.name = f"{recipe}, {library.__name__}: {script}"
        self.failure, self._case = None, None
        self._phases = self._run(script, partial(Case, shared, make_library, library.uses_api, recipe))

    def _run(self, script, make_case):
        self._case = make_case()
        if inspect.isgenerator(phases := script.run(self._case)):
            yield from phases

    def advance(self):
        self._note_failure(lambda: next(self._phases, None))

    def finish(self):
        self._note_failure(lambda: list(self._phases))

    def close(self):
        if self._case:
            self._note_failure(self._case.close)

    def _note_failure(self, call):
        try:
            call()
        except (Exception, pytest.fail.Exception) as error:
            self.failure = self.failure or error


def side_by_side(step, runs):
    threads = [threading.Thread(target=step, args=[run], daemon=True) for run in runs]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def play(scene, libraries, directory):
    """Run a scene. `libraries` maps each library's class to a function that makes a client from its options."""
    with ExitStack() as stack:
        shared = SharedServers(stack, directory, scene.members, scene.min_timeout_s)
        runs = [Run(shared, *each, libraries[each[2]]) for each in cases(scene, libraries)]
        earlier = count_kazoo_clients()
        try:
            side_by_side(Run.advance, runs)
            for _ in scene.fault(shared):
                side_by_side(Run.advance, runs)
            side_by_side(Run.finish, runs)
        finally:
            side_by_side(Run.close, runs)
        report(runs)
        wait_until(lambda: count_kazoo_clients() <= earlier, "the clients that recipes have opened end")


def count_kazoo_clients():
    return sum(thread.name.endswith("(zk_loop)") for thread in threading.enumerate())


def report(runs):
    if failed := [run for run in runs if run.failure]:
        details = [f"---- {run.name}\n{''.join(traceback.format_exception(run.failure))}" for run in failed]
        summary = [f"{run.name}: {run.failure!r:.300}" for run in failed]
        pytest.fail("\n".join([f"{len(failed)} of {len(runs)} cases failed:", *summary, *details]), pytrace=False)
