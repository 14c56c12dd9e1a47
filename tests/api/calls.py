"""Builds requests to the API, starts calls that may wait, and reads their errors and headers."""

from __future__ import annotations

import json
from urllib.parse import urlencode

from znoded.tree.history.segment import Unreadable

SUPER = "super:test"


def put(key, text="", **options):
    return {"op": "put", "key": key, "text": text, **options}


def delete(key, **options):
    return {"op": "delete", "key": key, **options}


def write(api, *ops, user=SUPER, **fields):
    """Run a transaction that must succeed. Returns its revision."""
    return api.done("txn", {"then": ops, **fields}, user=user)["revision"]


def write_together(api, *transactions):
    """Apply transactions in one batch, of which the API has not heard yet. Returns their revisions."""
    before = api.member.tree.zxid
    for ops in transactions:
        send(api, "txn", {"then": ops}, user=SUPER)
    while len(api.replica.collected) < len(transactions):
        api.turn()
    api.commit()
    return list(range(before + 1, api.member.tree.zxid + 1))


def target(path, fields):
    """Return the target of a GET with these fields."""
    query = {name: value if isinstance(value, str) else json.dumps(value) for name, value in fields.items()}
    return f"{path}?{urlencode(query)}"


def send(api, path, fields=None, host="127.0.0.1", **options):
    """Send a request on a new connection, and commit nothing."""
    client = api.dial(host)
    client.send(path, fields, **options)
    return client


def start(api, path, fields=None, **options):
    """Send a request on a new connection, and let it get as far as it can."""
    client = send(api, path, fields, **options)
    api.settle()
    return client


def details(error):
    """Return an error without its two texts for people."""
    assert error["message"]
    assert error["action"]
    return {name: value for name, value in error.items() if name not in ("message", "action")}


def outcome(answer):
    """Return the content of a success, or the details of an error."""
    status, content = answer
    return content if status == 200 else details(content["error"])


def result(client):
    """Return `ok`, the code of the error, or None while there is no answer."""
    return outcome(client.answer()).get("code", "ok") if client.is_answered else None


def headers(client):
    """Return the headers of an answer that is not read yet, with their names in lower case."""
    lines = client.transport.value().partition(b"\r\n\r\n")[0].decode().splitlines()[1:]
    return {name.lower(): value for name, value in (line.split(": ", 1) for line in lines)}


def stall_log(api, time_s):
    """Let time pass in which nothing is committed."""
    api.clock.pump([0] + [0.25] * int(time_s * 4))


def turns_until_answered(api, client):
    """Return how many turns of the reactor a read takes."""
    for count in range(1000):
        if client.is_answered:
            return count
        api.turn()
    raise AssertionError("there is no answer")


def failures(events):
    """Return the types of the exceptions in these log events."""
    return [event["log_failure"].type for event in events if "log_failure" in event]


def broken(*_arguments):
    """Stands for a function with a bug."""
    raise ZeroDivisionError


def unreadable(*_arguments):
    """Stands for a read of the history while its file cannot be read."""
    raise Unreadable("for now")


class WallClock:
    """Stands for the module `time` where commands get theirs."""

    now_s = 4_000_000_000

    def time(self):
        return self.now_s

    def step(self):
        """Let a second pass: the time after it, in ms."""
        self.now_s += 1
        return self.now_s * 1000
