"""The parts that all recipes on one Kazoo client share."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Any, TypeVar

T = TypeVar("T")


def per_client(client: Any, make: Callable[..., T], *arguments: object) -> T:
    """The one `make(client, *arguments)` of this client in this process. It lives as long as the client."""
    parts: dict[object, T] = vars(client).setdefault("_znoded_parts", {})
    key = (os.getpid(), make, *map(id, arguments))
    return parts[key] if key in parts else parts.setdefault(key, make(client, *arguments))
