"""The library of java/, through Driver.java. All its clients share one JVM."""

import subprocess
import threading
from concurrent.futures import Future
from itertools import count
from pathlib import Path

from tests.contract.locks.libraries.base import ELECTION, IDENTIFIER, SHARDS, Library, Lost, Task
from tests.support.waiting import WAIT_TIMEOUT_S, InThread
from tests.systems.interop.java_programs import MODULE_SOURCES, compile_files, curator_class_path
from znoded.library_core.tenure import Standing


class JavaError(Exception):
    """An exception in the driver. The text has its chain of causes."""


class Driver:
    """Compiles and runs Driver.java with the library's sources. Any number of threads may `ask` at once."""

    def __init__(self, parts, directory):
        options = "-proc:none", "-sourcepath", str(MODULE_SOURCES.parent)
        source = Path(__file__).with_name("Driver.java")
        java = compile_files(parts, curator_class_path(parts), [source], directory, *options)
        self._process = subprocess.Popen([*java, "Driver"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self._numbers, self._answers, self._sending = count(), {}, threading.Lock()
        self._listener = InThread(self._listen)

    def ask(self, *words):
        with self._sending:
            number = str(next(self._numbers))
            answer = self._answers[number] = Future()
            print(number, *words, file=self._process.stdin, flush=True)
        outcome, _, text = answer.result(2 * WAIT_TIMEOUT_S).partition(" ")
        if outcome != "ok":
            raise JavaError(text)
        return text

    def _listen(self):
        for line in self._process.stdout:
            number, _, answer = line.rstrip("\n").partition(" ")
            self._answers.pop(number).set_result(answer)
        for answer in self._answers.values():
            answer.set_result("error the driver has ended")

    def close(self):
        with self._process:
            self._process.kill()
            self._listener.result()


class Java(Library):
    _numbers = count()

    def __init__(self, driver, options):
        self._driver, self._number = driver, next(self._numbers)
        super().__init__(options)

    def _ask(self, *words):
        return self._driver.ask(self._number, *words)

    def open(self):
        self._ask("open", self.hosts, self.path, 1000 * self.options.timeout_s, IDENTIFIER)

    def contend(self):
        """Do nothing, as the client has its session."""

    def _acquire(self, timeout_s):
        if timeout_s is None:
            self.token = int(self._ask("campaign" if self.recipe == ELECTION else "acquire"))
        else:  # without the token, for which Java asks the cluster and waits through an outage
            self._ask("try", timeout_s)

    def _release(self):
        self._ask("resign" if self.recipe == ELECTION else "release")

    def cancel(self):
        InThread(lambda: self._ask("cancel"))

    def standing(self):
        return Standing[self._ask("standing")]

    @property
    def heard(self):
        return [Standing[each] for each in self._ask("heard").split()]

    def commit(self, path):
        try:
            self._ask("commit", path)
        except JavaError as error:
            if str(error).startswith("znoded.Lease$LostException"):
                raise Lost from error
            raise

    def leader(self):
        return _pair(self._ask("leader"))

    def observe(self):
        return InThread(lambda: self._ask("observe"))

    @property
    def observed(self):
        return [_pair(each) for each in self._ask("observed").split()]

    def serve(self, _timeout_s, shard_count, failures):
        """A start of Java's has no timeout to choose."""
        self._ask("serve", self.recipe == SHARDS, shard_count, failures)

    def tasks(self):
        calls = (each.split(",") for each in self._ask("tasks").split())
        return [Task(int(shard), int(token), phase, Standing[standing]) for shard, token, phase, standing in calls]

    def linger(self, lingers):
        self._ask("linger" if lingers else "end")

    def error(self):
        text = self._ask("error")
        return JavaError(text) if text else None

    def leave(self):
        self._ask("leave")

    def close(self):
        self._ask("close")


def _pair(word):
    identifier, _, epoch = word.rpartition("@")
    return (identifier, int(epoch)) if epoch else None
