"""Opens the API's streams, reads their events, and makes their clients slow."""

from __future__ import annotations

from typing import Any

from tests.api.calls import details
from tests.api.harness import ApiHarness, HttpClient

ALICE = "alice:secret"
ONLY_CREATOR = [{"perms": ["read", "write", "create", "delete", "admin"], "scheme": "auth", "id": ""}]
MIB = 1024 * 1024


def watch(api: ApiHarness, query: str, **options: Any) -> HttpClient:
    client = api.dial()
    client.send(f"watch?{query}", **options)
    api.settle()
    return client


def events(client: HttpClient) -> list[tuple[int, str, str]]:
    """Revision, event and key of what was told since the last look."""
    return [
        (line["revision"], event["event"], event["key"]) for line in client.lines() for event in line.get("events", ())
    ]


def ending(client: HttpClient) -> dict[str, Any] | None:
    """The details of the error that has ended a stream, or None if it is open."""
    return details(client.lines()[-1]["error"]) if client.transport.disconnecting else None


def leaders(client: HttpClient) -> list[str | None]:
    return [line["leader"] and line["leader"]["value"] for line in client.lines() if line["type"] == "leader"]


def block_after_each_write(client: HttpClient) -> None:
    write = client.transport.write

    def write_once(data: bytes) -> None:
        write(data)
        client.transport.block()

    client.transport.write = write_once  # type: ignore[method-assign]
