"""For programs that tests run under each of Kazoo's handlers. `gevent-patched` is gevent after its monkey patching."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress
from pathlib import Path


def command(program, handler, *arguments):
    """The command that runs a module of this folder, which gets the handler's name first."""
    patch = "import gevent.monkey; gevent.monkey.patch_all()\n" if handler.endswith("patched") else ""
    code = f"{patch}import runpy; runpy.run_module('tests.recipes.{program}', run_name='__main__')"
    return [sys.executable, "-W", "ignore", "-c", code, handler, *map(str, arguments)]


@contextmanager
def start(program, handler, *arguments):
    """It is killed at the end of the block, with its children."""
    options = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1, "process_group": 0}
    with subprocess.Popen(command(program, handler, *arguments), cwd=Path(__file__).parents[2], **options) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def make_handler(name):
    if name.startswith("gevent"):
        from kazoo.handlers.gevent import SequentialGeventHandler as Handler
    elif name == "eventlet":
        from kazoo.handlers.eventlet import SequentialEventletHandler as Handler
    else:
        from kazoo.handlers.threading import SequentialThreadingHandler as Handler
    return Handler()


def until(handler, condition):
    while not condition():
        handler.sleep_func(0.05)
