"""The first process of a sandbox: collects tests once, and then runs them in a fork for each request."""

import gc
import mmap
import multiprocessing
import os
import re
import shutil
import sys
import tempfile
import time
from array import array
from contextlib import closing, suppress
from importlib import import_module
from multiprocessing.connection import Connection

import psutil
import pytest

from tests.layout import ROOT
from tests.methods.mutants.generated.bytecode import PROBES_PATH, PROBES_PER_FILE, as_file, compiled_path, with_mutation
from tests.methods.mutants.generated.reach import SOURCES, Reach
from tests.methods.mutants.planting import functions_by_file, named_code, replace_code

PYTEST = ["--tier=test", "--assert=plain", "--tb=short", "--quiet", "-p", "no:cacheprovider"]
RECORD_TIMEOUT_S = 300


class Worker:
    """A pytest plugin that serves calls of `record` and `first_failure` in place of the test loop."""

    def __init__(self, requests, probes):
        self._requests, self._probes = requests, probes
        self._items = {}
        #: The functions in memory, by the path of their file.
        self._functions = {}
        #: In a fork: how long the test's phases took.
        self._durations_s = {}

    def pytest_sessionstart(self):
        from hypothesis import Phase, settings  # pytest has to import its plugin first

        settings.register_profile("no shrinking", settings.default, phases=[Phase.explicit, Phase.generate])
        settings.load_profile("no shrinking")

    def pytest_runtestloop(self, session):
        if session.testsfailed:
            return  # pytest's own loop reports the errors of the collection
        self._items = {item.nodeid: item for item in session.items}
        if any(item.get_closest_marker("hypothesis") for item in session.items):
            _warm_up_hypothesis()
        self._index_functions()
        while True:
            method, arguments = self._requests.recv()
            self._requests.send(getattr(self, method)(*arguments))

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_makereport(self, item, call):
        """End the fork at a failure, without the cost of a traceback and of teardowns."""
        self._durations_s[call.when] = call.duration
        is_expected = call.excinfo and call.excinfo.errisinstance((pytest.skip.Exception, pytest.xfail.Exception))
        if call.excinfo and not is_expected and not item.get_closest_marker("xfail"):
            os._exit(1)

    def pytest_runtest_logreport(self, report):
        """End the fork at a failure that raises nothing, such as one of a `unittest.TestCase`."""
        if report.failed:
            os._exit(1)

    def record(self, file):
        """Run the tests of a file. Returns each one's `Reach`, or None for one that fails."""
        left, found = [test for test in self._items if test.startswith(f"{file}::")], {}
        while left:
            self._take_probes()
            passed = self._run(dict.fromkeys(left, RECORD_TIMEOUT_S), report=self._reach)
            found.update(zip(left, [*passed, None], strict=False))
            del left[: len(passed) + 1]
        return found

    def first_failure(self, timeouts_s, mutation):
        """Run tests on a mutant, or on the original if that is None. Returns the first that fails or times out."""
        tests = {test: timeout_s for test, timeout_s in timeouts_s.items() if test in self._items}
        return [*tests, None][len(self._run(tests, mutation))]

    def _run(self, timeouts_s, mutation=None, report=tuple):
        """Run tests in a fork until one fails. Returns what `report()` gave after each that passed."""
        code = mutation and with_mutation((ROOT / mutation.file).read_text(), mutation)
        if code:
            path = compiled_path(code.co_filename)
            original = path.read_bytes()
            path.write_bytes(as_file(code))
        ours, theirs = multiprocessing.Pipe(duplex=False)
        directory = tempfile.mkdtemp(prefix="")
        if not (pid := os.fork()):
            try:
                self._requests.close()
                os.chmod(directory, 0o755)  # some tests run a server as another user
                tempfile.tempdir = directory
                self._run_in_fork(list(timeouts_s), code, report, theirs)
            finally:
                os._exit(0)
        theirs.close()
        with closing(ours):
            messages = list(_receive(ours, psutil.Process(pid), timeouts_s.values()))
        _kill_descendants()
        shutil.rmtree(directory, ignore_errors=True)
        if code:
            path.write_bytes(original)
        self._preload([module for _, modules in messages for module in modules])
        return [result for result, _ in messages]

    def _run_in_fork(self, tests, code, report, pipe):
        if code:
            replace_code(self._functions[code.co_filename], ((each, each) for each in named_code(code)))
        items, known = [self._items[test] for test in tests], len(sys.modules)
        for item, following in zip(items, [*items[1:], None], strict=False):
            item.ihook.pytest_runtest_protocol(item=item, nextitem=following)
            pipe.send((report(), list(sys.modules)[known:]))
            known = len(sys.modules)

    def _preload(self, modules):
        """Import the modules of znoded that a fork had to import, to save the next forks that time."""
        if ours := [each for each in modules if each.startswith("znoded.") and each not in sys.modules]:
            for module in ours:
                import_module(module)
            self._index_functions()

    def _index_functions(self):
        self._functions = functions_by_file()
        gc.freeze()

    def _reach(self):
        setup_s, total_s = self._durations_s["setup"], sum(self._durations_s.values())
        self._durations_s.clear()
        return Reach(total_s, setup_s, len(psutil.pids()) > 2, self._take_probes())

    def _take_probes(self):
        """Return the numbers of the probes that are set, by source file, and clear them."""
        found, end = {}, 0
        while (hit := self._probes.find(b"\1", end)) >= 0:
            start = hit - hit % PROBES_PER_FILE
            end = start + PROBES_PER_FILE
            numbers = [each.start() for each in re.finditer(b"\1", self._probes[start:end])]
            found[SOURCES[start // PROBES_PER_FILE]] = array("H", numbers)
            self._probes[start:end] = bytes(PROBES_PER_FILE)
        return found


def _warm_up_hypothesis():
    """Let Hypothesis scan the modules for constants now, and not in every fork."""
    from hypothesis import find, strategies

    find(strategies.text(), lambda text: len(text) > 3)


def _receive(pipe, fork, timeouts_s):
    """Yield the fork's message after each test, until it exits or a test times out. A busy machine gets longer."""
    with suppress(EOFError, psutil.NoSuchProcess):
        for timeout_s in timeouts_s:
            began, began_cpu = time.monotonic(), fork.cpu_times().user
            while not pipe.poll(0.05):
                _reap(spare=fork.pid)
                load = max(1, os.getloadavg()[0] / os.cpu_count())
                used_s = max((time.monotonic() - began) / load, fork.cpu_times().user - began_cpu)
                if (used_s > timeout_s or fork.status() == psutil.STATUS_ZOMBIE) and not pipe.poll():
                    return
            yield pipe.recv()


def _reap(spare):
    """Wait for the orphans that have exited, as the first process must."""
    while (exited := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)) and exited.si_pid != spare:
        os.waitpid(exited.si_pid, 0)


def _kill_descendants():
    while descendants := psutil.Process().children(recursive=True):
        for process in descendants:
            with suppress(psutil.NoSuchProcess):
                process.kill()
        os.wait()


def main():
    with open(PROBES_PATH, "w+b") as file:
        os.fchmod(file.fileno(), 0o666)
        file.truncate(len(SOURCES) * PROBES_PER_FILE)
        probes = mmap.mmap(file.fileno(), 0)
    sys.exit(pytest.main([*PYTEST, *sys.argv[2:]], plugins=[Worker(Connection(int(sys.argv[1])), probes)]))


if __name__ == "__main__":
    main()
