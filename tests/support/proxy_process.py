"""A real `twistd znoded-proxy` as its own process."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from tests.support.server_process import ServerProcess


class ProxyProcess(ServerProcess):
    """As `ServerProcess`, following `upstream`, such as `CellProcesses.peer_addresses`. `directory` is made.

    Unless `toml` has a table `[client]`, it stops without a drain.
    """

    def __init__(self, directory: Path, upstream: Iterable[str], toml: str = "", port: int | None = None) -> None:
        directory.mkdir(exist_ok=True)
        super().__init__(directory, toml if "[client]" in toml else f"{toml}\n[client]\ndrain_ms = 0\n", port)
        self.upstream = list(upstream)

    def _plugin(self) -> list[str]:
        return ["znoded-proxy", f"--upstream={','.join(self.upstream)}"]
