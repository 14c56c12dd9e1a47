"""Finds the package `znoded`, and puts it in this module's place. znoded-client installs this file as `znoded.py`.

The server's distribution has the libraries too. If it is installed, its package is used, whole. Otherwise the package
is the one in `znoded-client/`. Python prefers a package to a module, so this file does not run beside a `znoded/`.
"""

import os
import sys
from importlib.machinery import PathFinder
from importlib.util import module_from_spec


def _load(folder: str) -> None:
    spec = PathFinder.find_spec("znoded", [folder])
    if spec is None or spec.loader is None:
        raise ModuleNotFoundError(f"{folder} has no package znoded; install znoded-client again", name="znoded")
    package = sys.modules["znoded"] = module_from_spec(spec)
    spec.loader.exec_module(package)


_with_server = [entry for entry in sys.path if os.path.isfile(os.path.join(entry, "znoded", "command.py"))]
_load(_with_server[0] if _with_server else os.path.join(os.path.dirname(__file__), "znoded-client"))

if __name__ == "__main__":
    import runpy

    if not _with_server:
        sys.exit("znoded-client has no command. Install the server's distribution: pipx install /path/to/checkout")
    runpy.run_module("znoded", run_name="__main__", alter_sys=True)
