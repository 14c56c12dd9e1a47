"""The entry point of the `znoded` command: prepares the process for the imports, and calls `command_dispatch.py`."""

from __future__ import annotations

import gc
import signal
import sys
from contextlib import ExitStack

#: How many new objects start a garbage collection. With Python's default, it takes a third of a large subtree's time.
GC_THRESHOLD = 100_000


def main(arguments: list[str] | None = None) -> int:
    """Run the `znoded` command with `arguments`, by default `sys.argv`, and return the exit status."""
    if arguments is None and sys.argv[1:2] == ["lock"] and signal.getsignal(signal.SIGINT) != signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.SIG_DFL)  # Ctrl-C must stop the calling script, even during the imports
    with ExitStack() as importing:
        # The garbage collector would scan what the imports create in vain, again and again, and at the exit.
        if arguments is None and gc.isenabled():  # with arguments, the process is another program's
            gc.disable()
            gc.set_threshold(GC_THRESHOLD)
            importing.callback(gc.enable)
            importing.callback(gc.freeze)
        from znoded.command_dispatch import dispatch

        return dispatch(arguments, importing.close)
