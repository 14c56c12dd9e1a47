"""The options of both twistd plugins."""

from __future__ import annotations

import re
import sys

from twisted.python import usage

from znoded.config import Config, ConfigError
from znoded.net.process import prepare_process

#: Option -> the key of the configuration that it overrides.
OVERRIDDEN = {"admin": "admin.listen", "api": "api.listen", "log-format": "logging.format"}


class FrontEndOptions(usage.Options):
    """After parsing, `config` is the whole checked configuration and `notes` are lines to log at the start."""

    synopsis = "[options]"
    optParameters = [
        ["config", "c", None, "TOML file with the configuration."],
        ["admin", None, None, "Endpoint for health, metrics and commands over HTTP, '' for none."],
        ["api", None, None, "Endpoint for the native API over HTTP."],
        ["log-format", None, None, "Format of log lines: text or json. [default: text]"],
        ["workers", None, None, "Number of further processes that share the client ports. [default: 0]"],
    ]
    config: Config

    def __init__(self) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self.notes: list[str] = []
        self._client_endpoints: list[str] = []

    def opt_client(self, endpoint: str) -> None:
        """Endpoint for clients, such as tcp:2181:interface=127.0.0.1. May be given several times."""
        self._client_endpoints.append(endpoint)

    def postOptions(self) -> None:
        """Read and check the configuration; a bad one ends the process with its message, before anything starts."""
        overrides: dict[str, object] = {key: self[name] for name, key in OVERRIDDEN.items() if self[name] is not None}
        if self._client_endpoints:
            overrides["client.listen"] = self._client_endpoints
        if (workers := self["workers"]) is not None:
            overrides["client.workers"] = int(workers) if re.fullmatch("-?[0-9]{1,9}", workers) else workers
        try:
            self.load(overrides)
        except ConfigError as error:
            sys.exit(str(error))
        if self.parent is not None:
            prepare_process(self.parent)

    def load(self, overrides: dict[str, object]) -> None:
        """Set `config` and `notes`. `overrides` are the keys that the options above set. Raises ConfigError."""
        raise NotImplementedError
