"""The entry point of a worker process. Its arguments are its number, only for `ps`, and its parent's version."""

import signal
import sys

from znoded import __version__

if __name__ == "__main__":
    # Terminals and logrotate signal the whole process group. Ignore those signals before the slow imports.
    for number in (signal.SIGINT, signal.SIGHUP, signal.SIGUSR1):
        signal.signal(number, signal.SIG_IGN)
    if len(sys.argv) != 3:
        sys.exit("workers are started by a server's option --workers N")
    if sys.argv[2] != __version__:
        sys.exit(f"znoded {__version__} is installed, but {sys.argv[2]} is running: restart it")

    from znoded.daemon.worker import run

    run()
