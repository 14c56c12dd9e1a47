"""Defines `Endpoint`, which ties an admin route to the type of its response."""

from __future__ import annotations

import json
from dataclasses import dataclass, replace
from typing import Generic, TypeVar, cast

T_co = TypeVar("T_co", covariant=True)


@dataclass(frozen=True, slots=True)
class Endpoint(Generic[T_co]):
    """An admin route as a command calls it. The type parameter is the type of its JSON response."""

    method: str
    #: The route's path, and the query if there is one.
    path: str

    @property
    def name(self) -> str:
        """The last part of the route's path."""
        return self.path.partition("?")[0].rpartition("/")[2]

    def with_query(self, query: str) -> Endpoint[T_co]:
        """Return this endpoint with a URL-encoded query."""
        return replace(self, path=f"{self.path}?{query}")

    def decode(self, body: bytes) -> T_co:
        """Parse a response of this route. Its keys are not validated. Raises ValueError if it is not JSON."""
        return cast(T_co, json.loads(body))
