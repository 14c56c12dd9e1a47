# Release: 0.6.0
# Needs: server
"""An ephemeral `put` can be repeated, a contender can withdraw, and a keep-alive names the keys that are gone."""

import json
import os
from urllib.error import HTTPError
from urllib.request import Request, urlopen

API = f"http://{os.environ['API_HOSTS']}/v1"


def post(route, status=200, **fields):
    try:
        response = urlopen(Request(f"{API}/{route}", json.dumps(fields).encode(), {"Content-Type": "application/json"}))
    except HTTPError as refusal:
        response = refusal
    with response:
        body = json.load(response)
    assert response.status == status, (response.status, body)
    return body


one, other = (post("session/create", timeout_ms=30000)["session"] for _ in range(2))
register = [{"op": "put", "key": "/registered", "text": "host-1", "ephemeral": True}]
for _ in range(2):
    assert post("txn", session=one, then=register)["succeeded"]
assert post("txn", 409, session=other, then=register)["error"]["code"] == "key_exists"

contender = {"session": one, "lock": "/withdrawn", "contender": "b" * 32}
key = post("lock/acquire", shared=True, timeout_ms=120000, **contender)["key"]
info = post("lock/info", lock="/withdrawn")
assert (info["holding"], [each["key"] for each in info["readers"]]) == (1, [key]), info
post("lock/release", **contender)
assert post("session/keepalive", session=one, keys=["/registered", key])["missing"] == [key]
post("session/close", session=one)
assert post("txn", session=other, then=register)["succeeded"]
