"""A standalone server for a test."""

from __future__ import annotations

import shutil
from typing import Any

import tomlkit

from znoded.testing.ports import free_port, release_ports
from znoded.testing.process import Process
from znoded.testing.reaper import temporary_directory
from znoded.testing.sessions import expire_session
from znoded.testing.settings import TEST_DEFAULTS, Settings, merged, with_api


class Server(Process):
    """A standalone server on free ports, in a temporary directory. `config` is TOML text, or its tables as a dict.

    Use it in a `with` block, or call `start()` and `close()`. Clients connect to `hosts` or `api_hosts`.
    """

    def __init__(self, config: Settings = "") -> None:
        settings = merged(TEST_DEFAULTS, config)
        self._free_api_port = free_port()
        super().__init__(temporary_directory(), tomlkit.dumps(with_api(settings, self._free_api_port)))

    def expire_session(self, client: Any) -> None:
        """Expire a session and delete its ephemerals. `client` is a KazooClient, an HTTP API `Session` or a session id.

        For a KazooClient, wait until the client has gone through LOST and has a new session.
        """
        expire_session(client, lambda: self)

    def close(self) -> None:
        """Kill the server and delete its data. In a forked process it does nothing."""
        if self._origin.is_inherited:
            return
        self.kill()
        if self.directory.exists():
            shutil.rmtree(self.directory)
            release_ports([self.port, self.admin_port, self._free_api_port])
