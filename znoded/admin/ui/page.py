"""The files of the web page, kept in memory. Browsers revalidate them, so an upgrade never mixes two versions."""

from __future__ import annotations

from dataclasses import replace
from hashlib import sha256
from http import HTTPStatus
from importlib.resources import files
from pathlib import PurePath

from znoded.admin.listener.route import Call, Reply, redirect
from znoded.net.http.errors import not_found

INDEX = "index.html"
CONTENT_TYPES = {
    ".html": "text/html; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
}
#: Trusted Types make the browser refuse every assignment of a string as markup.
CONTENT_SECURITY_POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; "
    "form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"
)


class Page:
    """Serves the web page at `/`, and its other static files below `/ui/`."""

    def __init__(self) -> None:
        self._files = {
            file.name: _reply(file.read_bytes(), content_type)
            for file in (files("znoded.admin.ui") / "files").iterdir()
            if (content_type := CONTENT_TYPES.get(PurePath(file.name).suffix))
        }
        self._index = self._files.pop(INDEX)

    async def index(self, call: Call) -> Reply:
        """Serve index.html."""
        return _unless_cached(self._index, call)

    async def folder(self, call: Call) -> Reply:
        """Redirect `/ui` and `/ui/` to the page."""
        return redirect("./" if call.name else "../")

    async def file(self, call: Call) -> Reply:
        """Serve a script, the style sheet or the icon."""
        if call.name not in self._files:
            raise not_found("the web page has no such file")
        return _unless_cached(self._files[call.name], call)


def _reply(content: bytes, content_type: str) -> Reply:
    headers = {
        "content-security-policy": CONTENT_SECURITY_POLICY,
        "referrer-policy": "no-referrer",
        "cache-control": "no-cache",
        "etag": f'"{sha256(content).hexdigest()[:32]}"',
    }
    return Reply(content, content_type, headers=headers)


def _unless_cached(file: Reply, call: Call) -> Reply:
    is_cached = call.header(b"if-none-match") == file.headers["etag"].encode()
    return replace(file, body=b"", status=HTTPStatus.NOT_MODIFIED) if is_cached else file
