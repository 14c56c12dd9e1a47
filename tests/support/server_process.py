"""A real `twistd -n znoded` of this checkout or another release, with exactly the configuration that a test gives."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from pathlib import Path
from types import MappingProxyType

from znoded.testing.ports import endpoint
from znoded.testing.ports import free_port as free_port
from znoded.testing.process import Process

ROOT = Path(__file__).resolve().parents[2]
#: The server turns automatic garbage collection off once it starts. Doing so first makes its imports faster.
TWISTD = "import gc; gc.disable(); from twisted.scripts.twistd import run; run()"


class ServerProcess(Process):
    """Unlike `znoded.testing.Server`, it has the product's defaults, and its `directory` outlives it."""

    #: The interpreter of an environment with another release, to run that one instead of this checkout.
    python: Path | None = None
    #: False leaves the client listeners to `toml`.
    has_plain_port = True
    #: Further environment variables.
    variables: Mapping[str, str] = MappingProxyType({})
    runs = Process.launched

    def _command(self) -> list[str]:
        return [
            *(str(self.python or sys.executable), "-c", TWISTD, "--nodaemon", "--pidfile="),
            *self._plugin(),
            *([f"--client={endpoint(self.port)}"] if self.has_plain_port else []),
            f"--admin={endpoint(self.admin_port)}",
            self._config_option(),
        ]

    def _plugin(self) -> list[str]:
        return ["znoded", f"--data-dir={self.data_dir}"]

    def _config_option(self) -> str:
        return f"--config={self._config_path}"

    def _environment(self) -> dict[str, str]:
        return {**os.environ, **self.variables, "PYTHONPATH": "" if self.python else str(ROOT)}
