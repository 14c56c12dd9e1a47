"""The process around a service under twistd: its pid file, its log file, signals, and the duties of PID 1."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import MutableMapping
from contextlib import suppress
from typing import Any

from twisted.application.service import MultiService
from twisted.internet.process import reapProcessHandlers
from twisted.logger import ILogObserver, Logger, textFileLogObserver

from znoded.net.reactor.interface import Reactor, looping_call
from znoded.process.json_log import JsonSyslogObserver, json_file_observer
from znoded.process.log_file import LogFile

DEFAULT_PID_FILE = "twistd.pid"
DEFAULT_LOG_FILE = "twistd.log"
REAP_INTERVAL_S = 2.0

log = Logger()


def prepare_process(twistd_options: MutableMapping[str, Any]) -> None:
    """Call it while the command line is parsed, before twistd checks and writes its pid file. May raise SystemExit."""
    if os.getpid() == 1:  # the kernel drops signals for which PID 1 has no handler; the reactor installs its own later
        signal.signal(signal.SIGTERM, lambda number, _frame: os._exit(128 + number))
    path = twistd_options.get("pidfile")
    if not path:
        return
    with suppress(OSError, ValueError), open(path, "rb") as file:
        if int(file.read()) == os.getpid():  # left by a killed run: a restarted container has the same pid again
            os.unlink(path)
    if os.access(path if os.path.exists(path) else os.path.dirname(os.path.abspath(path)), os.W_OK):
        return
    if path == DEFAULT_PID_FILE and twistd_options["nodaemon"]:
        twistd_options["pidfile"] = ""  # a read-only working directory; the lock of the data directory guards enough
    else:
        sys.exit(f"cannot write the pid file {os.path.abspath(path)}: name another with --pidfile=FILE, or --pidfile=")


class ProcessService(MultiService):
    """The top service. When twistd adopts it, it takes over the log file and the signals SIGHUP and SIGUSR1."""

    def __init__(
        self, twistd_options: MutableMapping[str, Any] | None, reactor: Reactor, log_format: str = "text"
    ) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._options = twistd_options
        self._reactor = reactor
        self._is_json = log_format == "json"
        self._log_file: LogFile | None = None
        self._reaping = looping_call(reactor, reap_orphans)

    def setServiceParent(self, parent: Any) -> None:
        super().setServiceParent(parent)  # type: ignore[no-untyped-call]
        if self._options is None:
            return
        if path := _log_path(self._options):
            try:
                self._log_file = LogFile(path)
            except OSError as error:
                sys.exit(f"cannot open the log file {os.path.abspath(path)}: {error.strerror}; see --logfile")
        if observer := self._observer(self._options):
            parent.setComponent(ILogObserver, observer)
        for number in (signal.SIGHUP, signal.SIGUSR1):
            signal.signal(number, lambda number, _frame: self._reactor.callFromThread(self._signalled, number))

    def _observer(self, options: MutableMapping[str, Any]) -> object:
        """What writes the log; None leaves it to twistd. Its option --logger wins over any observer."""
        if not self._is_json:
            return self._log_file and textFileLogObserver(self._log_file)  # type: ignore[arg-type]
        if options.get("syslog"):
            return JsonSyslogObserver(options["prefix"])
        file = self._log_file or (sys.stdout if options["nodaemon"] else None)
        return file and json_file_observer(file)

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        if os.getpid() == 1:
            self._reaping.start(REAP_INTERVAL_S)

    def stopService(self) -> Any:
        if self._reaping.running:
            self._reaping.stop()
        return super().stopService()  # type: ignore[no-untyped-call]

    def _signalled(self, number: int) -> None:
        if number == signal.SIGUSR1 and self._log_file:
            self._log_file.rotate()
        effect = "the log file was reopened" if self._log_file else "there is no log file to reopen"
        log.info("received {name}: {effect}", name=signal.Signals(number).name, effect=effect)  # each write reopens


def _log_path(options: MutableMapping[str, Any]) -> str | None:
    """The file that twistd would log to, if any."""
    if options.get("logger") or options.get("syslog") or options["logfile"] == "-":
        return None
    return options["logfile"] or (None if options["nodaemon"] else DEFAULT_LOG_FILE)


def reap_orphans() -> None:
    """Collect ended processes that PID 1 inherited, as an exec probe that timed out leaves them."""
    if sys.platform != "linux":
        return
    with suppress(ChildProcessError):
        while ended := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT):
            if ended.si_pid in reapProcessHandlers:
                return  # our own child: the reactor collects it
            os.waitpid(ended.si_pid, 0)
