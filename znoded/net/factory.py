"""A protocol factory for connections that need nothing from their factory."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from twisted.internet.protocol import Factory


class SimpleFactory(Factory):
    """Builds each protocol with `make()`. Unlike `Factory.forProtocol`, it logs nothing and sets no `factory`."""

    noisy = False

    def __init__(self, make: Callable[[], Any]) -> None:
        self._make = make

    def buildProtocol(self, addr: Any) -> Any:
        return self._make()
