"""What a proxy reports of itself."""

from __future__ import annotations

from znoded.server.figures import Figures


class ProxyFigures(Figures):
    """The `ServerView` of a proxy."""

    @property
    def role(self) -> str:
        return "observer"

    @property
    def is_proxy(self) -> bool:
        return True

    def overview(self) -> dict[str, object]:
        return {}
