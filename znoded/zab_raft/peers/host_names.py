"""Connecting to a host name that has an underscore, which Twisted's `HostnameEndpoint` refuses as invalid IDNA."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectError, DNSLookupError
from twisted.internet.interfaces import IResolutionReceiver
from twisted.internet.protocol import Factory
from zope.interface import implementer

from znoded.net.reactor_types import Reactor


@implementer(IResolutionReceiver)
class _Addresses:
    def __init__(self) -> None:
        self.found: Deferred[list[str]] = Deferred()
        self._hosts: list[str] = []

    def resolutionBegan(self, resolutionInProgress: Any) -> None:
        """Nothing to prepare."""

    def addressResolved(self, address: Any) -> None:
        self._hosts.append(address.host)

    def resolutionComplete(self) -> None:
        if not self.found.called:  # else it was cancelled
            self.found.callback(self._hosts)


class ResolvingEndpoint:
    """Resolves a name and tries its addresses in turn. `endpoint_at(ip_address)` makes the endpoint for each."""

    def __init__(self, reactor: Reactor, host: str, endpoint_at: Callable[[str], Any]) -> None:
        self._reactor = reactor
        self._host = host
        self._endpoint_at = endpoint_at

    def connect(self, factory: Factory) -> Deferred[Any]:
        """As `IStreamClientEndpoint.connect`."""
        return Deferred.fromCoroutine(self._connect(factory))

    async def _connect(self, factory: Factory) -> Any:
        addresses = _Addresses()
        self._reactor.nameResolver.resolveHostName(addresses, self._host)
        error: Exception = DNSLookupError(f"no results for hostname lookup: {self._host}")
        for host in await addresses.found:
            try:
                return await self._endpoint_at(host).connect(factory)
            except ConnectError as failure:
                error = failure
        raise error
