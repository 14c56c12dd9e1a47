"""GET /commands/NAME: the read-only commands of ZooKeeper's admin server."""

from __future__ import annotations

import json
from typing import Any

from twisted.internet.defer import Deferred
from twisted.web.http import NOT_FOUND
from twisted.web.iweb import IRequest
from twisted.web.resource import Resource
from twisted.web.server import NOT_DONE_YET

from znoded.status.commands import BY_NAME
from znoded.status.four_letter_words import Words


class Commands(Resource):
    """Lists the commands at /commands, answers one at /commands/NAME."""

    isLeaf = True

    def __init__(self, words: Words) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._words = words

    def render_GET(self, request: Any) -> int:
        """With workers, the answer may have to wait for their reports."""
        name = b"/".join(request.postpath).decode(errors="replace")
        command = BY_NAME.get(name)
        word = command.word if command is not None and command.is_allowed(self._words) else ""
        rendered: Deferred[None] = Deferred()
        rendered.addCallback(lambda _none: _write(request, self._render(request, name)))
        rendered.addCallbacks(lambda _none: request.finish(), request.processingFailed)
        gone: list[object] = []
        request.notifyFinish().addErrback(gone.append)
        self._words.refresh(word.encode(), lambda: None if gone else rendered.callback(None))
        return NOT_DONE_YET

    def _render(self, request: IRequest, name: str) -> bytes:
        request.setHeader(b"content-type", b"application/json")
        command = BY_NAME.get(name)
        answer: dict[str, object]
        if not name:
            answer = {"commands": [name for name, each in BY_NAME.items() if each.is_allowed(self._words)]}
        elif command is None:
            request.setResponseCode(NOT_FOUND)
            answer = {"command": name, "error": f"Unknown command: {name}; /commands lists those that are served"}
        elif not command.is_allowed(self._words):
            request.setResponseCode(NOT_FOUND)
            error = f"{name} shows znode paths, and is served only if words.allow lists {command.word}"
            answer = {"command": name, "error": error}
        else:
            answer = {"command": name, **command.run(self._words)}
        # With `indent` the encoder runs in Python: too slow for the answers that list every connection or watch.
        is_list = command is not None and (command.shows_paths or command.word in ("cons", "stat"))
        return json.dumps(answer, indent=None if is_list else 2).encode() + b"\n"


def _write(request: IRequest, body: bytes) -> None:
    request.setHeader(b"content-length", b"%d" % len(body))
    request.write(body)
