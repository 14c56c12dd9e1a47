"""The command-line options and the Twisted service of `znoded proxy` and `twistd znoded-proxy`."""

from __future__ import annotations

import os
from collections.abc import Collection
from functools import partial

from twisted.application.service import MultiService

from znoded.access.logins import with_reloaded_users
from znoded.config.options import PROXY_OPTIONS
from znoded.config.protections import protection_warnings
from znoded.config.proxy_file import load_proxy
from znoded.daemon.cells import cells_features
from znoded.daemon.options import FrontEndOptions, parameters
from znoded.daemon.proxy import proxy_features
from znoded.daemon.service import ServerService, process_service


class Options(FrontEndOptions):
    """The command-line options of `twistd znoded-proxy`. They override the configuration file."""

    longdesc = "Serves ZooKeeper clients and the HTTP API from a copy of a cluster's tree in memory."
    optParameters = parameters(PROXY_OPTIONS)

    def __init__(self) -> None:
        super().__init__()
        self.own_keys: Collection[str] = ()

    def load(self, overrides: dict[str, object]) -> None:
        if upstream := " ".join(self["upstream"]).replace(",", " ").split():
            overrides["proxy.upstream"] = upstream
        self.config, self.own_keys, self.notes = load_proxy(self["config"], overrides)
        self.notes += protection_warnings(self.config)
        if self["config"] and os.path.isfile(path := os.path.abspath(self["config"])):
            self.reread = lambda: load_proxy(path, overrides).config
            self.config = with_reloaded_users(self.config, [path], self.reread)


def makeService(options: Options) -> MultiService:
    """Create the service that runs one proxy and its admin listener."""
    features = partial(cells_features if options.config.proxy.cells else proxy_features, own_keys=options.own_keys)
    return process_service(options, partial(ServerService, "proxy", options.config, features))
