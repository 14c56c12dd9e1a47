"""The entry point of the container image, a drop-in replacement for ZooKeeper's official image.

Start at `__main__.py`, which dispatches the container's command. Before a server runs, `start.py` picks its directories
(`volumes.py`), drops root (`user.py`) and writes a zoo.cfg from the environment (`variables.py`, with `bitnami.py` and
`confluent.py` for those images' variables). `probes.py` has the health check. See docs/operate/containers.md.
"""

import sys


class ContainerError(Exception):
    """Raised when the container's command cannot run. The message is shown to the user."""


def warn(message: str) -> None:
    """Write a line to the container's log."""
    print(f"znoded: {message}", file=sys.stderr, flush=True)
