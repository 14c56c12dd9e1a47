"""The program of a worker. Its arguments are its number, which only `ps` shows, and the version of its parent."""

import signal
import sys

from znoded import __version__

if __name__ == "__main__":
    # A terminal and logrotate send these to a whole group. Before the imports, which take a while.
    for number in (signal.SIGINT, signal.SIGHUP, signal.SIGUSR1):
        signal.signal(number, signal.SIG_IGN)
    if len(sys.argv) != 3:
        sys.exit("workers are started by a server's option --workers N")
    if sys.argv[2] != __version__:
        sys.exit(f"znoded {__version__} is installed, but {sys.argv[2]} is running: restart it")

    from znoded.daemon.worker import run

    run()
