"""The image's entry point as a process of this machine, with its volumes in a directory."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Sequence
from contextlib import AbstractContextManager
from pathlib import Path

from tests.process.twistd import ENVIRONMENT, running

ENTRY_POINT = [sys.executable, "-m", "znoded.deploy.container"]
VOLUMES = {"ZOO_CONF_DIR": "conf", "ZOO_DATA_DIR": "data", "ZOO_DATA_LOG_DIR": "datalog", "ZOO_LOG_DIR": "logs"}
_PRELUDE = "import runpy, znoded.deploy.container.user as user; user.ZOOKEEPER = user.BITNAMI = 0, 0"
#: An ordinary user may not be allowed to read this checkout or its Python.
STAYING_ROOT = [sys.executable, "-c", f"{_PRELUDE}; runpy.run_module('znoded.deploy.container', run_name='__main__')"]


class Container:
    """`enter` is what each of its commands begins with."""

    def __init__(self, root: Path, variables: dict[str, str], enter: Sequence[str] = ()) -> None:
        self.root, self.log, self._enter = root, root / "log", enter
        self._environment = ENVIRONMENT | {name: str(root / folder) for name, folder in VOLUMES.items()}
        self._environment |= {"TMPDIR": str(root / "tmp"), "PYTHONUNBUFFERED": "1", **variables}
        for folder in ("conf", "tmp"):
            os.makedirs(root / folder, exist_ok=True)
            (root / folder).chmod(0o777)

    def started(self, command: Sequence[str] = ENTRY_POINT) -> AbstractContextManager[subprocess.Popen[bytes]]:
        return running([*self._enter, *command], self.root, self.log, env=self._environment)

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [*self._enter, *ENTRY_POINT, *arguments]
        return subprocess.run(command, env=self._environment, capture_output=True, text=True)
