"""Health probes, ZooKeeper's admin commands, and the list of proxies. None of them needs a quorum."""

from __future__ import annotations

from collections.abc import Callable
from http import HTTPStatus

from twisted.internet.defer import Deferred

from znoded.admin.listener.route import Call, Reply, json_reply
from znoded.admin.responses.cluster import ProxyList
from znoded.common.word_traits import LIST_QUERIES
from znoded.net.http.errors import not_found
from znoded.status.commands import BY_NAME
from znoded.status.four_letter_words import Words
from znoded.status.reports import NOT_SERVING

#: A check that soon fires with the reason why the process cannot serve clients, or with "" if it can.
ReadinessCheck = Callable[[], Deferred[str]]


def readiness_reply(missing: str) -> Reply:
    """Build a readiness probe's response: 503 with the reason `missing`, or 200 if that is empty."""
    if missing:
        return Reply(f"not ready: {missing}\n".encode(), status=HTTPStatus.SERVICE_UNAVAILABLE)
    return Reply(b"ready\n")


class Status:
    """The health and status handlers of one member or proxy."""

    def __init__(self, words: Words, readiness: ReadinessCheck) -> None:
        self._words = words
        self._readiness = readiness

    async def health(self, call: Call) -> Reply:
        """Answer the liveness probe, always with 200: a hung reactor does not answer at all."""
        return Reply(b"ok\n")

    async def readiness(self, call: Call) -> Reply:
        """Answer the readiness probe: 200 if clients can be served, otherwise 503."""
        return readiness_reply(await self._readiness())

    async def proxies(self, call: Call) -> Reply:
        """List proxies: a member lists all in the cluster, and a proxy lists itself and its downstream proxies."""
        backend = self._words.server.backend
        listed: ProxyList = {"proxies": backend.proxies()}
        if backend.is_proxy:
            listed = {"proxy": backend.overview()["proxy"], **listed}
        return json_reply(listed, indent=2)

    async def commands(self, call: Call) -> Reply:
        """List the names of the allowed admin commands."""
        names = [name for name, command in BY_NAME.items() if command.is_allowed(self._words)]
        return json_reply({"commands": names}, indent=2)

    async def command(self, call: Call) -> Reply:
        """Run the read-only ZooKeeper admin command that the URL names."""
        name, command = call.name, BY_NAME.get(call.name)
        if command is None:
            raise not_found(f"Unknown command: {name}; /commands lists those that are served", command=name)
        if not command.is_allowed(self._words):
            message = f"{name} shows znode paths, and is served only if words.allow lists {command.word}"
            raise not_found(message, command=name)
        await refresh_word(self._words, command.word.encode())
        is_list = command.traits.worker_query in LIST_QUERIES
        answer = command.run(self._words)
        # ZooKeeper answers with the primary name, unless it refuses to run the command.
        shown = name if answer["error"] == NOT_SERVING else command.names[0]
        return json_reply({"command": shown, **answer}, indent=None if is_list else 2)


def refresh_word(words: Words, word: bytes) -> Deferred[None]:
    """Fetch the data for a four-letter word from the worker processes, if any. The Deferred fires when it is in."""
    done: Deferred[None] = Deferred()
    words.refresh(word, lambda: done.callback(None))
    return done
