"""What one bad client of HTTP can do: nothing to the others."""

from __future__ import annotations

import json
from random import Random

import pytest

from tests.api.harness import ApiHarness, HttpClient, b64
from znoded.api.transport import sink
from znoded.net.http import channel as http


def answers(client: HttpClient) -> str:
    return client.transport.value().decode(errors="replace")


def test_connections_per_address_are_limited() -> None:
    api = ApiHarness(**{"limits.api_connections_per_address": 2})
    clients = [api.dial("10.0.0.1") for _ in range(2)]
    refused = api.dial("10.0.0.1")
    assert refused.answer()[1]["error"]["code"] == "busy"
    assert refused.transport.disconnecting
    refused.send("get", {"key": "/"})
    api.settle()
    assert not refused.is_answered
    api.dial("10.0.0.2")
    clients[0].drop()
    refused.drop()
    again = api.dial("10.0.0.1")
    assert not again.transport.disconnecting


def test_a_body_that_says_it_is_too_large_is_not_read(api: ApiHarness) -> None:
    client = api.dial()
    head = b"POST /v1/txn HTTP/1.1\r\nContent-Type: application/json\r\nContent-Length: 99999999\r\n\r\n"
    client.channel.dataReceived(head)
    status, content = client.answer()
    assert (status, content["error"]["code"]) == (413, "value_too_large")
    assert client.transport.disconnecting


def test_a_body_that_only_becomes_too_large_is_not_kept(api: ApiHarness) -> None:
    client = api.dial()
    client.channel.dataReceived(b"POST /v1/txn HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n")
    for _ in range(60):
        client.channel.dataReceived(b"10000\r\n" + bytes(0x10000) + b"\r\n")
    status, content = client.answer()
    assert (status, content["error"]["code"]) == (413, "value_too_large")
    client.drop()
    assert api.site.bodies_bytes == 0


def test_the_bodies_of_all_are_bounded_together(api: ApiHarness) -> None:
    api.site.bodies_limit_bytes = 1_000
    client = api.dial()
    head = b"POST /v1/txn HTTP/1.1\r\nContent-Type: application/json\r\nContent-Length: 50000\r\n\r\n"
    client.channel.dataReceived(head + bytes(2_000))
    assert api.put("/small")
    client.channel.dataReceived(bytes(20_000))
    assert client.answer()[1]["error"]["code"] == "busy"
    client.drop()
    assert api.put("/a")
    assert api.site.bodies_bytes == 0


def test_a_client_that_sends_its_request_too_slowly_is_disconnected(api: ApiHarness) -> None:
    client = api.dial()
    for letter in b"POST /v1/get HTTP/1.1":
        client.channel.dataReceived(bytes([letter]))
        api.clock.advance(4)
    assert client.transport.disconnecting


def test_requests_of_one_connection_are_answered_in_their_order(api: ApiHarness) -> None:
    client = api.dial()
    put = {"op": "put", "key": "/a", "value": b64(b"x")}
    client.send("txn", {"then": [put]})
    client.send("get", {"key": "/a"})
    api.settle()
    first, second = [json.loads(part.partition("\r\n\r\n")[2]) for part in answers(client).split("HTTP/1.1 ")[1:]]
    assert first["succeeded"]
    assert second["item"]["value"] == b64(b"x")


def pipelined_gets(api: ApiHarness, count: int) -> HttpClient:
    """A client that has sent so many requests at a time, each of which can be answered at once."""
    api.put("/a", bytes(500))
    client = api.dial()
    body = b'{"key": "/a", "consistency": "serializable"}'
    head = b"POST /v1/get HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n"
    client.channel.dataReceived((head % len(body) + body) * count)
    return client


def test_of_many_requests_one_is_served_before_others_have_their_turn(api: ApiHarness) -> None:
    client = pipelined_gets(api, 100)
    assert answers(client).count("HTTP/1.1 200") == 1
    api.settle()
    assert answers(client).count("HTTP/1.1 200") == 100


def test_a_client_that_does_not_read_a_response_gets_no_further_one(api: ApiHarness) -> None:
    client = pipelined_gets(api, 100)
    client.transport.block()
    api.settle()
    assert answers(client).count("HTTP/1.1 200") == 1
    client.transport.unblock()
    api.settle()
    assert answers(client).count("HTTP/1.1 200") == 100


def test_a_client_that_does_not_read_while_its_next_request_waits_is_disconnected(api: ApiHarness) -> None:
    client = pipelined_gets(api, 2)
    client.transport.block()
    api.pass_time(http.REQUEST_TIMEOUT_S + 1)
    assert client.transport.disconnecting


@pytest.mark.tier("units")
@pytest.mark.parametrize("is_blocked", [False, True])
@pytest.mark.parametrize("first", ["/v1/get?key=/", "/v1/watch?key=/a", "/v1/nothing"])
def test_input_is_bounded_whenever_the_transport_pauses_and_resumes(
    api: ApiHarness, first: str, is_blocked: bool
) -> None:
    client, chance = api.dial(), Random(1)
    client.send(first)
    request = b"GET /v1/get?key=/ HTTP/1.1\r\nHost: x\r\n\r\n"
    steps = [api.turn, api.turn, *([client.transport.block, client.transport.unblock] * is_blocked)]
    sent = answered = 0
    for _ in range(300):
        if client.transport.producerState == "producing":
            client.channel.dataReceived(request * 100)
            sent += 100
        chance.choice(steps)()
        answered += answers(client).count("HTTP/1.1 ")
        client.transport.clear()
        assert (sent - answered) * len(request) < http.READ_AHEAD_BYTES + 101 * len(request)
    if "watch" not in first:
        client.transport.unblock()
        api.settle()
        assert answered + answers(client).count("HTTP/1.1 ") == sent + 1
        assert client.transport.producerState == "producing"


def test_a_drain_answers_one_of_the_pipelined_requests_and_closes(api: ApiHarness) -> None:
    client = pipelined_gets(api, 100)
    client.channel.close_when_answered()
    api.settle()
    assert (answers(client).count("HTTP/1.1 200"), answers(client).count("Connection: close")) == (2, 1)
    assert client.transport.disconnecting


def test_a_content_length_of_thousands_of_digits_is_a_bad_request(api: ApiHarness) -> None:
    client = api.dial()
    client.channel.dataReceived(b"POST /v1/txn HTTP/1.1\r\nContent-Length: %s\r\n\r\n" % (b"9" * 5000))
    assert (client.answer()[0], client.transport.disconnecting) == (400, True)


def test_an_internal_error_shows_no_traceback(api: ApiHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object) -> None:
        raise ZeroDivisionError("secret")

    monkeypatch.setattr(type(api.member.tree.history), "present", fail)
    status, content = api.ask("get", {"key": "/"})
    assert (status, content["error"]["code"]) == (500, "internal")
    assert "secret" not in json.dumps(content)


def test_a_client_that_does_not_read_the_end_of_its_stream_is_disconnected(api: ApiHarness) -> None:
    client = api.dial()
    client.send("watch?key=/a")
    api.settle()
    api.site.feed.stop()
    assert not client.transport.aborted
    api.clock.advance(sink.LINGER_S)
    assert client.transport.aborted
