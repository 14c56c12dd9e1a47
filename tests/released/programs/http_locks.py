# Release: 0.5.0
# Needs: server
"""Sessions and a lock over plain HTTP, with a repeated acquire and release."""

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
request = {"session": one, "lock": "/http-lock", "text": "host-1", "contender": "a" * 32, "timeout_ms": 120000}
token = post("lock/acquire", **request)["token"]
assert post("lock/acquire", **request)["token"] == token
info = post("lock/info", lock="/http-lock", with_text=True)
assert (info["holder"]["token"], info["holder"]["text"], info["waiting"]) == (token, "host-1", 0), info
assert post("lock/acquire", 409, session=other, lock="/http-lock", timeout_ms=0)["error"]["code"] == "lock_timeout"
assert post("lock/release", session=one, lock="/http-lock", token=token)["released"]
assert not post("lock/release", session=one, lock="/http-lock", token=token)["released"]
assert post("lock/acquire", session=other, lock="/http-lock", timeout_ms=120000)["token"] > token
post("session/close", session=other)
assert post("lock/info", lock="/http-lock")["holder"] is None
assert post("session/keepalives", sessions=[one, other])["alive"] == [True, False]
assert post("session/keepalive", 410, session=other)["error"]["code"] == "session_expired"
