"""Registers `twistd znoded` and `twistd znoded-proxy` as Twisted plugins. Nothing here may import a reactor."""

import sys

from twisted.application.service import ServiceMaker

from znoded.common.platforms import IS_POSIX, needs_posix


class _ServiceMaker(ServiceMaker):
    @property
    def options(self) -> object:
        """The plugin's options class; exits on Windows. twistd reads this only when the plugin is selected."""
        if not IS_POSIX:
            sys.exit(str(needs_posix(f"twistd {self.tapname}")))
        return super().options


serviceMaker = _ServiceMaker("znoded", "znoded.service", "A coordination service for ZooKeeper clients.", "znoded")
proxyMaker = _ServiceMaker(
    "znoded-proxy", "znoded.proxy_service", "Serves the clients of a znoded cluster, without a disk.", "znoded-proxy"
)
