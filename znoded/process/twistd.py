"""Sets up the process for a service under twistd: the pid file, the log file, signals, and the duties of PID 1."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Callable, MutableMapping
from contextlib import suppress
from functools import partial
from typing import Any

from twisted.application.service import MultiService
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.process import reapProcessHandlers
from twisted.logger import ILogObserver, Logger

from znoded.config import Config, ConfigError
from znoded.net.blocking import BlockingCall
from znoded.net.log_level import threshold
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.periodic import Periodic
from znoded.process.journal import exit_message_as_error
from znoded.process.log_file import LogFile
from znoded.process.log_output import LogOutput, file_output, syslog_output
from znoded.process.output_queue import finish_output
from znoded.process.threads import briefly

DEFAULT_PID_FILE = "twistd.pid"
DEFAULT_LOG_FILE = "twistd.log"
REAP_INTERVAL_S = 2.0

log = Logger()


def prepare_process(twistd_options: MutableMapping[str, Any]) -> None:
    """Check the pid file and, as PID 1, install a SIGTERM handler. May raise SystemExit.

    Call this while the command line is parsed, before twistd checks and writes its pid file.
    """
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
        twistd_options["pidfile"] = ""  # read-only working directory; the data directory's lock is sufficient
    else:
        sys.exit(f"cannot write the pid file {os.path.abspath(path)}: name another with --pidfile=FILE, or --pidfile=")


class ProcessService(MultiService):
    """The root service. Once added to twistd's application, it manages the log file and handles SIGHUP and SIGUSR1."""

    def __init__(
        self,
        twistd_options: MutableMapping[str, Any] | None,
        reactor: Reactor,
        config: Config,
        reread: Callable[[], Config] | None,
    ) -> None:
        """Create the service. On SIGHUP, `reread` (if given) reloads the configuration file to get a new log level."""
        super().__init__()  # type: ignore[no-untyped-call]
        self._options = twistd_options
        self._reactor = reactor
        self._logging, self._audit = config.logging, config.audit
        self._reread = reread and BlockingCall("the configuration file", reread)
        self._log_file: LogFile | None = None
        self._output: LogOutput | None = None
        self._reaping = Periodic(reactor, reap_orphans)

    @exit_message_as_error()
    def setServiceParent(self, parent: Any) -> None:
        super().setServiceParent(parent)  # type: ignore[no-untyped-call]
        if self._options is None:
            return
        threshold.set(self._logging.level)
        if path := _log_path(self._options):
            try:
                self._log_file = LogFile(path)
            except OSError as error:
                sys.exit(f"cannot open the log file {os.path.abspath(path)}: {error.strerror}; see --logfile")
        self._output = self._observer(self._options)
        if self._output:
            self._output.audit_when_slow = self._audit.when_slow
            parent.setComponent(ILogObserver, self._output)
            if self._options["nodaemon"]:
                self._output.queue.start()
        self._reactor.addSystemEventTrigger("after", "shutdown", _clean_up, self._options)
        for number in (signal.SIGHUP, signal.SIGUSR1):
            signal.signal(number, lambda number, _frame: self._reactor.callFromThread(self._on_signal, number))

    def _observer(self, options: MutableMapping[str, Any]) -> LogOutput | None:
        """Return the log observer, or None to use twistd's default. twistd's --logger option overrides either."""
        if options.get("syslog"):
            return syslog_output(options["prefix"], self._logging.format)
        return file_output(self._log_file, self._logging.format) if self._log_file or options["nodaemon"] else None

    def privilegedStartService(self) -> None:
        """Start writing a daemon's log, now that twistd has forked."""
        super().privilegedStartService()  # type: ignore[no-untyped-call]
        if self._output:
            self._output.queue.start()
            self._output.queue.hand_over()

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        if os.getpid() == 1:
            self._reaping.start(REAP_INTERVAL_S)

    def stopService(self) -> Any:
        self._reaping.stop()
        return super().stopService()  # type: ignore[no-untyped-call]

    def _on_signal(self, number: int) -> None:
        if self._log_file and self._output:
            self._output.queue.put(partial(_renew, self._log_file, signal.Signals(number)))
            self._output.queue.hand_over()
        elif number == signal.SIGUSR1:
            log.info("received SIGUSR1: there is no log file to rotate")
        if number == signal.SIGHUP:
            Deferred.fromCoroutine(self._reload_level())

    async def _reload_level(self) -> None:
        old = threshold.name
        stays = f"received SIGHUP: logging.level stays {old}"
        if self._reread is None:
            log.info(stays + ": it does not come from a file that can be read again")
            return
        try:
            threshold.set((await self._reread.deferred()).logging.level)
        except CancelledError:
            return
        except ConfigError as error:
            log.error(stays + ": cannot reload: {error}", error=" ".join(str(error).split()))
            return
        if threshold.name == old:
            log.info(stays + "; the signal reloads no other setting")
        else:
            text = "received SIGHUP: logging.level changed from {old} to {new}; the signal reloads no other setting"
            log.warn(text, event="log_level_changed", old=old, new=threshold.name)


def _clean_up(options: MutableMapping[str, Any]) -> None:
    """Write the queued lines, and remove the pid file. twistd would wait for ever if the file's mount hangs."""
    finish_output()
    if path := options.get("pidfile"):
        removal = briefly(partial(os.unlink, path))
        if not (removal.done() and removal.exception()):  # twistd tries again, and logs the error
            options["pidfile"] = ""


def _renew(file: LogFile, received: signal.Signals) -> None:
    """Rotate the log file on SIGUSR1 or reopen it on SIGHUP, and log the outcome."""
    try:
        if received == signal.SIGUSR1:
            effect = "was rotated" if file.rotate() else "was not rotated: it is a link or a device, or is locked"
        else:
            effect = "was reopened" if file.reopen() else "is already open under its name"
    except OSError as error:
        log.error("received {name}: {fault}", name=received.name, fault=file.why_no_new_file(error))
    else:
        log.info("received {name}: the log file {effect}", name=received.name, effect=effect)


def _log_path(options: MutableMapping[str, Any]) -> str | None:
    """The file that twistd would log to, if any."""
    if options.get("logger") or options.get("syslog") or options["logfile"] == "-":
        return None
    return options["logfile"] or (None if options["nodaemon"] else DEFAULT_LOG_FILE)


def reap_orphans() -> None:
    """Reap the zombie processes that PID 1 has inherited, for example from an exec probe that timed out."""
    if sys.platform != "linux":
        return
    with suppress(ChildProcessError):
        while ended := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT):
            if ended.si_pid in reapProcessHandlers:
                return  # our own child, which the reactor reaps
            os.waitpid(ended.si_pid, 0)
