"""The entry point of the container image, which stands in for ZooKeeper's official image.

See docs/operate/containers.md.
"""

import sys


class ContainerError(Exception):
    """Why a command cannot run, as a message for the user."""


def warn(message: str) -> None:
    """Write a line to the container's log."""
    print(f"znoded: {message}", file=sys.stderr, flush=True)
