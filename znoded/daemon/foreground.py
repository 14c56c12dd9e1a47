"""Runs a server's service without twistd: in the foreground, with its log on standard output and no pid file."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TypeVar

from twisted.application.app import startApplication
from twisted.application.service import Application, MultiService
from twisted.logger import ILogObserver, globalLogBeginner

from znoded.daemon.options import FrontEndOptions
from znoded.net.reactor.choice import set_up_reactor

Options = TypeVar("Options", bound=FrontEndOptions)


def run(options: Options, arguments: Sequence[str], make_service: Callable[[Options], MultiService]) -> None:
    """Serve until SIGTERM or SIGINT. A bad configuration or a failed start ends the process with status 1."""
    options.parent = {"nodaemon": True, "logfile": None}  # type: ignore[assignment]
    options.parseOptions(arguments)  # type: ignore[no-untyped-call]
    application = Application("znoded")
    make_service(options).setServiceParent(application)
    globalLogBeginner.beginLoggingTo([application.getComponent(ILogObserver)])
    startApplication(application, save=False)
    set_up_reactor().run()
