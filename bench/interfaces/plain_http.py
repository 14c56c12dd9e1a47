"""znoded's HTTP API beside etcd's JSON gateway, over HTTP/1.1 connections that stay open."""

from __future__ import annotations

import base64
import json
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from http import HTTPStatus
from http.client import HTTPConnection, HTTPResponse
from typing import Any

from bench.interfaces.meter import VALUE, Cost, Row, Servers, check
from bench.server import LOOPBACK, Server

CONNECTIONS, STREAMS = 32, 50
LARGE_VALUE = b"v" * 500_000
#: etcd takes at most 128 operations in a transaction.
FILL_OPERATIONS = 100
TIMEOUT_S = 120

#: A method, a target and a JSON body.
Request = tuple[str, str, Any]


def encoded(data: str | bytes) -> str:
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


class Api:
    """Sends requests to one product. A subclass gives that product's form of them."""

    def __init__(self, server: Server, port: int) -> None:
        self.server = server
        self._port = port

    def connect(self) -> closing[HTTPConnection]:
        return closing(HTTPConnection(LOOPBACK, self._port, timeout=TIMEOUT_S))

    def call(self, request: Request) -> Any:
        return self.repeat(request, 1, 1)[1][0]

    def repeat(self, request: Request, count: int, width: int) -> tuple[Cost, list[Any]]:
        """Send a request about `count` times, on `width` connections at once. Return its cost and the responses."""
        waves, responses = max(1, count // width), []
        with ExitStack() as stack:
            connections = [stack.enter_context(self.connect()) for _ in range(width)]
            for connection in connections:
                connection.connect()
            with Cost(self.server, waves * width) as cost:
                for _ in range(waves):
                    for connection in connections:
                        send(connection, request)
                    responses += (json.load(response_of(connection)) for connection in connections)
        return cost, responses

    def fill(self, keys: Sequence[str]) -> None:
        with self.connect() as connection:
            for first in range(0, len(keys), FILL_OPERATIONS):
                exchange(connection, self.put(keys[first : first + FILL_OPERATIONS], VALUE))

    def values(self, request: Request) -> list[str]:
        return self.values_in(self.call(request))

    def get(self, key: str) -> Request:
        raise NotImplementedError

    def put(self, keys: Sequence[str], value: bytes) -> Request:
        raise NotImplementedError

    def range(self, top: str) -> Request:
        """For `top` and the keys below it, which are at most 1,000."""
        raise NotImplementedError

    def delete(self, top: str) -> Request:
        """For `top` and the keys below it."""
        raise NotImplementedError

    def watch(self, key: str) -> Request:
        raise NotImplementedError

    def values_in(self, response: Any) -> list[str]:
        """Return the values in the response to a get or a range, or in a line of a watch."""
        raise NotImplementedError

    def open_session(self) -> str:
        raise NotImplementedError

    def lock_and_release(self, connection: HTTPConnection, session: str) -> int:
        """Return the revision at which the lock was held."""
        raise NotImplementedError


class ZnodedApi(Api):
    def get(self, key: str) -> Request:
        return "POST", "/v1/get", {"key": key}

    def put(self, keys: Sequence[str], value: bytes) -> Request:
        return "POST", "/v1/txn", {"then": [{"op": "put", "key": key, "value": encoded(value)} for key in keys]}

    def range(self, top: str) -> Request:
        return "POST", "/v1/range", {"prefix": top, "limit": 1000}

    def delete(self, top: str) -> Request:
        return "POST", "/v1/delete", {"key": top, "recursive": True}

    def watch(self, key: str) -> Request:
        return "GET", f"/v1/watch?key={key}&after={self.call(self.get(key))['revision']}", None

    def values_in(self, response: Any) -> list[str]:
        items = [response["item"]] if "item" in response else response.get("items") or response.get("events", ())
        return [item["value"] for item in items]

    def open_session(self) -> str:
        return str(self.call(("POST", "/v1/session/create", {"timeout_ms": 30_000}))["session"])

    def lock_and_release(self, connection: HTTPConnection, session: str) -> int:
        lock = {"session": session, "lock": "/http-lock"}
        token = exchange(connection, ("POST", "/v1/lock/acquire", lock))["token"]
        exchange(connection, ("POST", "/v1/lock/release", lock | {"token": token}))
        return int(token)


class EtcdGateway(Api):
    def get(self, key: str) -> Request:
        return "POST", "/v3/kv/range", {"key": encoded(key)}

    def put(self, keys: Sequence[str], value: bytes) -> Request:
        puts = [{"key": encoded(key), "value": encoded(value)} for key in keys]
        if len(puts) == 1:
            return "POST", "/v3/kv/put", puts[0]
        return "POST", "/v3/kv/txn", {"success": [{"request_put": put} for put in puts]}

    def range(self, top: str) -> Request:
        return "POST", "/v3/kv/range", {"key": encoded(top), "range_end": encoded(f"{top}0")}

    def delete(self, top: str) -> Request:
        return "POST", "/v3/kv/deleterange", self.range(top)[2]

    def watch(self, key: str) -> Request:
        return "POST", "/v3/watch", {"create_request": {"key": encoded(key)}}

    def values_in(self, response: Any) -> list[str]:
        items = response.get("kvs") or [event["kv"] for event in response.get("result", {}).get("events", ())]
        return [item["value"] for item in items]

    def open_session(self) -> str:
        return str(self.call(("POST", "/v3/lease/grant", {"TTL": 600}))["ID"])

    def lock_and_release(self, connection: HTTPConnection, session: str) -> int:
        held = exchange(connection, ("POST", "/v3/lock/lock", {"name": encoded("/http-lock"), "lease": session}))
        exchange(connection, ("POST", "/v3/lock/unlock", {"key": held["key"]}))
        return int(held["header"]["revision"])


def apis(servers: Servers) -> tuple[Api, Api]:
    return ZnodedApi(servers.znoded, servers.api_port), EtcdGateway(servers.etcd, servers.etcd.port)


def send(connection: HTTPConnection, request: Request) -> None:
    method, target, body = request
    connection.request(method, target, body and json.dumps(body).encode(), {"Content-Type": "application/json"})


def response_of(connection: HTTPConnection) -> HTTPResponse:
    response = connection.getresponse()
    if response.status != HTTPStatus.OK:
        check((response.status, response.read()), HTTPStatus.OK)
    return response


def exchange(connection: HTTPConnection, request: Request) -> Any:
    send(connection, request)
    return json.load(response_of(connection))


def rows(servers: Servers, calls: int) -> Iterator[Row]:
    for (name, ours), (_, theirs) in zip(*(_measure(api, calls) for api in apis(servers)), strict=True):
        yield Row(f"HTTP: {name}", ours, theirs)


def _measure(api: Api, calls: int) -> Iterator[tuple[str, Cost]]:
    keys = ["/http", *(f"/http/{number}" for number in range(999))]
    api.fill(keys)
    yield "get", _reads(api, api.get(keys[1]), [VALUE], calls, CONNECTIONS)
    yield "range of 1,000", _reads(api, api.range(keys[0]), [VALUE] * 1000, calls // 25, 2)
    yield "put", _writes(api, keys[1:2], VALUE.upper(), calls, CONNECTIONS)
    yield "transaction of 10", _writes(api, keys[2:12], VALUE.upper(), calls // 2, CONNECTIONS)
    yield "lock and release", _locks(api, calls // 4)
    yield f"watch event, {STREAMS} streams", _events(api, keys[1], calls // 10)
    yield "put 500 kB", _writes(api, keys[1:2], LARGE_VALUE, calls // 25, 2)
    yield "get 500 kB", _reads(api, api.get(keys[1]), [LARGE_VALUE], calls // 25, 2)


def _reads(api: Api, request: Request, values: list[bytes], count: int, width: int) -> Cost:
    cost, responses = api.repeat(request, count, width)
    expected = list(map(encoded, values))
    for response in responses:
        check(api.values_in(response), expected)
    return cost


def _writes(api: Api, keys: list[str], value: bytes, count: int, width: int) -> Cost:
    cost, responses = api.repeat(api.put(keys, value), count, width)
    check(len({response.get("header", response)["revision"] for response in responses}), cost.operations)
    for key in keys:
        check(api.values(api.get(key)), [encoded(value)])
    return cost


def _locks(api: Api, count: int) -> Cost:
    session = api.open_session()
    with api.connect() as connection, Cost(api.server, count) as cost:
        revisions = [api.lock_and_release(connection, session) for _ in range(count)]
    check(revisions, sorted(set(revisions)))
    return cost


def _events(api: Api, key: str, writes: int) -> Cost:
    with ExitStack() as stack:
        writer, *watchers = (stack.enter_context(api.connect()) for _ in range(1 + STREAMS))
        for connection in watchers:
            send(connection, api.watch(key))
        streams = [filter(None, map(api.values_in, map(json.loads, response_of(each)))) for each in watchers]
        with Cost(api.server, writes * STREAMS) as cost:
            for number in range(writes):
                value = b"%100d" % number
                exchange(writer, api.put([key], value))
                check([next(stream) for stream in streams], [[encoded(value)]] * STREAMS)
    return cost
