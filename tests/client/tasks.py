"""Runs coroutines concurrently on asyncio or on Twisted."""

from __future__ import annotations

from collections.abc import Coroutine, Iterable
from typing import Any

from znoded.client import Client


class Tasks:
    """`gather`, for either event loop."""

    def __init__(self, client: Client, works: Iterable[Coroutine[Any, Any, Any]]) -> None:
        self._works = list(works)
        self._results: dict[int, Any] = {}
        self._done = client.io.signal()
        for number, work in enumerate(self._works):
            client.io.spawn(self._run(number, work))

    async def _run(self, number: int, work: Coroutine[Any, Any, Any]) -> None:
        try:
            self._results[number] = await work
        except Exception as error:
            self._results[number] = error
        if len(self._results) == len(self._works):
            self._done.set()

    async def results(self) -> list[Any]:
        await self._done.wait()
        assert not [result for result in self._results.values() if isinstance(result, Exception)]
        return [result for _, result in sorted(self._results.items())]
