"""Makes `twistd znoded` and `twistd znoded-proxy` known to Twisted; nothing here may import a reactor."""

import sys

from twisted.application.service import ServiceMaker

from znoded.common.platforms import IS_POSIX, needs_posix


class _ServiceMaker(ServiceMaker):
    @property
    def options(self) -> object:
        """twistd asks for this only when the plugin is chosen."""
        if not IS_POSIX:
            sys.exit(str(needs_posix(f"twistd {self.tapname}")))
        return super().options


serviceMaker = _ServiceMaker("znoded", "znoded.service", "A coordination service for ZooKeeper clients.", "znoded")
proxyMaker = _ServiceMaker(
    "znoded-proxy", "znoded.proxy_service", "Serves the clients of a znoded cluster, without a disk.", "znoded-proxy"
)
