"""Limits how many large API calls run at once: a few in total, and one per connection. Small calls do not wait."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine
from contextlib import AsyncExitStack, suppress
from typing import Any

from twisted.internet.defer import Deferred, TimeoutError

from znoded.api import errors
from znoded.api.allowance import Allowance, LargeCall
from znoded.api.calls import Call, Channel
from znoded.api.items import Fields
from znoded.api.schema import WRITES
from znoded.api.waiting import RETRY_S, WAIT_TIMEOUT_S, Waiting
from znoded.config import Config
from znoded.config.memory import buffer_bytes
from znoded.net.http.turns import Turns
from znoded.net.reactor.interface import Reactor
from znoded.tree.txn import READ_BYTES

#: The operations that take an `Allowance`.
MAY_BE_LARGE = frozenset(("get", "list", "range", "txn", "delete", "lock_info"))
#: A call is large if it touches and returns more than this, beyond the size of its request.
SMALL_BYTES = 64 * 1024
#: The total response size allowed to concurrent calls of one kind. It is scaled down on members with little memory.
RETURNED_BYTES = 32 * 1024 * 1024
#: The worst-case growth of a value that is also returned as JSON-escaped text.
TEXT_FACTOR = 7
#: How long large calls wait for unread output to drain. Then they proceed, and the slowest readers are disconnected.
BACKPRESSURE_TIMEOUT_S = 2.0
LARGE_LANE = "API large calls"


class LargeCalls:
    """Bounds the memory of large responses by limiting how many are built at once, per connection and in total.

    A call counts until its response is built. After that, the limit on unread output bounds its memory.
    """

    def __init__(
        self, config: Config, reactor: Reactor, waiting: Waiting, turns: Turns, value_limit_bytes: int
    ) -> None:
        self._reactor = reactor
        self._waiting = waiting
        self._turns = turns
        self._capacity_bytes = max(buffer_bytes(config, RETURNED_BYTES), 2 * READ_BYTES)
        self._value_bytes = value_limit_bytes
        self._backpressure_deadline_s = 0.0

    async def run(
        self, call: Call, operation: str, fields: Fields, handler: Callable[[Allowance], Awaitable[Fields]]
    ) -> Fields:
        """Run `handler`. If it reads or writes too many bytes, queue it as a large call and rerun it with no limit.

        Raises the API error `busy` if the call waits too long.
        """
        channel = call.channel
        allowance = Allowance(lambda: call.size_bytes + (0 if channel.is_blocked else SMALL_BYTES))
        gets = max(sum(op["op"] == "get" for op in fields.get(branch, ())) for branch in ("then", "else"))
        with suppress(LargeCall):
            if not gets:
                return await handler(allowance)
            async with AsyncExitStack() as turns:  # a small value may grow before the transaction is applied
                turn = self._turns.take("gets", 2 * self._capacity_bytes, min(gets * self._value_bytes, READ_BYTES))
                await self._wait(channel, turns.enter_async_context(turn))
                return await handler(allowance)
        kind = "large writes" if operation in WRITES else "large reads"
        cost_bytes = TEXT_FACTOR * READ_BYTES if gets > 1 and fields["with_text"] else READ_BYTES
        async with AsyncExitStack() as turns:
            await self._wait(channel, self._acquire(turns, channel, kind, cost_bytes))
            return await handler(Allowance())

    async def _acquire(self, turns: AsyncExitStack, channel: Channel, kind: str, cost_bytes: int) -> None:
        """Wait until a large call may run, and add the semaphores that it then holds to the exit stack `turns`.

        It first waits for its client to read all earlier responses, so that a slow reader does not block other clients.
        """
        await turns.enter_async_context(self._turns.take(channel))
        await channel.drained()
        await turns.enter_async_context(self._turns.take(kind, self._capacity_bytes, cost_bytes))
        await self._waiting.sleep(0, LARGE_LANE)
        while channel.site.unread.is_half_full:
            if self._reactor.seconds() >= self._backpressure_deadline_s:
                return
            await self._waiting.sleep(RETRY_S, LARGE_LANE)
        self._backpressure_deadline_s = self._reactor.seconds() + BACKPRESSURE_TIMEOUT_S

    async def _wait(self, channel: Channel, taking: Coroutine[Any, Any, None]) -> None:
        """Await `taking`, which gets a large call its turn to run. Raises the API error `busy` on a timeout.

        The connection starts no other call meanwhile, so its writes stay in order.
        """
        taken = Deferred.fromCoroutine(taking)
        if taken.called:
            return await taken
        with channel.delayed():
            try:
                await taken.addTimeout(WAIT_TIMEOUT_S, self._reactor)
            except TimeoutError:
                raise errors.busy() from None
