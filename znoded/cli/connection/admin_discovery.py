"""Finds the admin listener of the server that a Kazoo client is connected to."""

from __future__ import annotations

from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

from znoded.addresses import Address
from znoded.cli.connection.admin_client import AdminClient, admin_client
from znoded.cli.connection.diagnosis import DIAGNOSIS_TIMEOUT_S
from znoded.cli.connection.zk_client import Connection
from znoded.cli.output import session_text
from znoded.word_client import ask_word

#: The key of `envi` that has the listener's URL.
ADMIN_KEY = "znoded.admin"


def ask_server(connection: Connection, client: Any, word: bytes) -> str:
    """Its answer to a four-letter word; empty if there is none."""
    with suppress(OSError):
        return ask_word(client.handler.dialled, word, DIAGNOSIS_TIMEOUT_S, connection.tls_context)
    return ""


def environment_of(connection: Connection, client: Any) -> dict[str, str]:
    """The keys and values of `envi`."""
    return dict(line.partition("=")[::2] for line in ask_server(connection, client, b"envi").splitlines())


def has_session(admin: AdminClient, client: Any, timeout_s: float) -> bool:
    """Whether the admin listener is of the client's cluster. Raises AdminError."""
    session = session_text((client.client_id or [0])[0]) or 0
    return admin.json_if_found("GET", f"/sessions?id={session}", timeout_s=timeout_s) is not None


def reached(url: str, client: Any) -> str:
    """A listener on all interfaces is reached at the host of the client port."""
    host = client.handler.dialled[0]
    with suppress(ValueError):
        parts = urlsplit(url)
        if parts.port and (parts.hostname in ("0.0.0.0", "::") or (parts.hostname, host) == ("127.0.0.1", "localhost")):
            return parts._replace(netloc=str(Address(host, parts.port))).geturl()
    return url


def named_listener(connection: Connection, client: Any) -> AdminClient | None:
    """The one that the server names, if it is at the server's host and shows anybody that it knows this session.

    The user did not choose it, so it gets no credentials that the client port keeps off the wire.
    """
    if (url := environment_of(connection, client).get(ADMIN_KEY)) is None:
        return None
    anonymous = AdminClient(reached(url, client))
    if anonymous.host != client.handler.dialled[0] or not has_session(anonymous, client, DIAGNOSIS_TIMEOUT_S):
        return None
    is_in_clear = not connection.uses_tls and (connection.auth or "digest:").startswith("digest:")
    if is_in_clear or anonymous.url.startswith("https:"):
        return admin_client(anonymous.url, connection.auth, connection.token_dir)
    return anonymous
