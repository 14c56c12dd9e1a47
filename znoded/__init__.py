"""A coordination service that speaks the ZooKeeper client protocol.

`command.py` is the `znoded` command. `service.py` and `proxy_service.py` start a member or a proxy, which `daemon/`
assembles. Begin with docs/internals/architecture.md, which lists the packages and follows a write through them.

PYTEST_DONT_REWRITE: without this word, pytest warns if a package with a plugin was imported before it started.
"""

import os
import sys

__version__ = "0.11.0"


def _warn_of_an_unused_client() -> None:
    """Warn if another version of znoded-client is installed. This package hides it: see client/locator.py."""
    for folder in (each for each in sys.path if os.path.isdir(os.path.join(each, "znoded-client"))):
        try:
            with open(os.path.join(folder, "znoded-client", "znoded", "__init__.py"), encoding="utf-8") as file:
                theirs = next(line.split('"')[1] for line in file if line.startswith("__version__"))
        except (OSError, StopIteration):
            continue
        if theirs != __version__:
            import warnings

            message = (
                f"znoded-client {theirs} in {folder} is not used, because znoded {__version__} in {__path__[0]} has "
                "the libraries too. Install the same version of both, or uninstall one"
            )
            warnings.warn(message, RuntimeWarning, stacklevel=1)
        return


_warn_of_an_unused_client()
