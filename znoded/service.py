"""The command-line options and the Twisted service of `znoded serve` and `twistd znoded`."""

from __future__ import annotations

import os
import re
import sys
from functools import partial

from twisted.application.service import MultiService

from znoded.access.logins import with_reloaded_users
from znoded.config import data_warnings, load_toml, load_zoo_cfg, parse
from znoded.config.options import MEMBER_OPTIONS
from znoded.config.protections import protection_warnings
from znoded.config.zoo_cfg.sasl import jaas_file
from znoded.daemon.newcomer import MemberOrProxy
from znoded.daemon.options import FrontEndOptions, parameters
from znoded.daemon.service import ServerService, process_service

#: The environment variable for `hold_feature_level`. It works with any config file.
HOLD_VARIABLE = "ZNODED_HOLD_FEATURE_LEVEL"


class Options(FrontEndOptions):
    """The command-line options of `twistd znoded`. They override the configuration file.

    After parsing, `config` is the validated configuration, and `notes` has messages for the operator at startup.
    """

    longdesc = "A coordination service for ZooKeeper clients. Without options: ./znoded-data, and localhost:2181."
    optParameters = parameters(MEMBER_OPTIONS)

    def load(self, overrides: dict[str, object]) -> None:
        if self["config"] and self["zoo-cfg"]:
            sys.exit("--config and --zoo-cfg cannot be used together: give one of them")
        if self["data-dir"] is not None:
            overrides["data_dir"] = self["data-dir"]
        if hold := os.environ.get(HOLD_VARIABLE, "").strip():
            overrides["hold_feature_level"] = _hold_level(hold)
        if self["zoo-cfg"]:
            self.config, self.notes = load_zoo_cfg(self["zoo-cfg"], overrides)
            path = os.path.abspath(self["zoo-cfg"])
            self.reread = (lambda: load_zoo_cfg(path, overrides)[0]) if os.path.isfile(path) else None
            if self.reread and (jaas := jaas_file(path, os.environ)):
                self.config = with_reloaded_users(self.config, [jaas], self.reread)
        elif self["config"]:
            self.config = load_toml(self["config"], overrides)
            path = os.path.abspath(self["config"])
            if os.path.isfile(path):  # a pipe cannot be read again
                self.reread = lambda: load_toml(path, overrides)
                self.config = with_reloaded_users(self.config, [path], self.reread)
        else:
            self.config = parse({}, overrides)
        if self.config.is_proxy:
            key = "proxy.cells" if self.config.proxy.cells else "proxy.upstream"
            sys.exit(f"{key} is set, so this is the configuration of a proxy: run znoded proxy or twistd znoded-proxy")
        self.notes += [*protection_warnings(self.config), *data_warnings(self.config)]


def _hold_level(text: str) -> int:
    """Parse $ZNODED_HOLD_FEATURE_LEVEL, the feature level that the cluster must not rise above. Raises ConfigError.

    The number may be in quotes, since a container's `--env-file` passes them on as part of the value.
    """
    number = re.fullmatch("['\"]?([0-9]{1,9})['\"]?", text)
    table = {"hold_feature_level": int(number[1]) if number else text}
    return parse(table, source="the environment", origins={"hold_feature_level": HOLD_VARIABLE}).hold_feature_level


def makeService(options: Options) -> MultiService:
    """Create the service that runs one member and its admin listener."""
    features = MemberOrProxy(options["zoo-cfg"], options["config"]).features
    return process_service(options, partial(ServerService, "member", options.config, features))
