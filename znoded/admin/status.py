"""Health probes, ZooKeeper's admin commands, and the list of proxies. None of them needs a quorum."""

from __future__ import annotations

from collections.abc import Callable
from http import HTTPStatus

from twisted.internet.defer import Deferred

from znoded.http.errors import not_found
from znoded.http.route import Call, Reply, json_reply
from znoded.status.commands import BY_NAME
from znoded.status.four_letter_words import Words

#: Fires soon, with what keeps the process from answering clients; empty if nothing does.
LookAtReadiness = Callable[[], Deferred[str]]


def readiness_reply(missing: str) -> Reply:
    """The answer to a readiness probe."""
    if missing:
        return Reply(f"not ready: {missing}\n".encode(), status=HTTPStatus.SERVICE_UNAVAILABLE)
    return Reply(b"ready\n")


class Status:
    """Of one member or proxy."""

    def __init__(self, words: Words, readiness: LookAtReadiness) -> None:
        self._words = words
        self._readiness = readiness

    async def health(self, call: Call) -> Reply:
        """200 whenever it is asked: a reactor that hangs does not answer at all."""
        return Reply(b"ok\n")

    async def readiness(self, call: Call) -> Reply:
        """200 while clients are answered, 503 while something is missing for that."""
        return readiness_reply(await self._readiness())

    async def proxies(self, call: Call) -> Reply:
        """At a member the proxies of the whole cluster, at a proxy itself and those below it."""
        server = self._words.server
        return json_reply(
            {**(server.backend.overview() if server.backend.is_proxy else {}), "proxies": server.backend.proxies()},
            indent=2,
        )

    async def commands(self, call: Call) -> Reply:
        """The names of the commands that are served."""
        names = [name for name, command in BY_NAME.items() if command.is_allowed(self._words)]
        return json_reply({"commands": names}, indent=2)

    async def command(self, call: Call) -> Reply:
        """One read-only command of ZooKeeper's admin server."""
        name, command = call.name, BY_NAME.get(call.name)
        if command is None:
            raise not_found(f"Unknown command: {name}; /commands lists those that are served", command=name)
        if not command.is_allowed(self._words):
            message = f"{name} shows znode paths, and is served only if words.allow lists {command.word}"
            raise not_found(message, command=name)
        await refreshed(self._words, command.word.encode())
        is_list = command.shows_paths or command.word in ("cons", "stat")
        return json_reply({"command": name, **command.run(self._words)}, indent=None if is_list else 2)


def refreshed(words: Words, word: bytes) -> Deferred[None]:
    """Fires when the workers, if there are any, have reported what this four-letter word shows."""
    done: Deferred[None] = Deferred()
    words.refresh(word, lambda: done.callback(None))
    return done
