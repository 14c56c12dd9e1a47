# Release: 0.5.0
# Needs: server
"""Transactions, pages and errors of the HTTP API."""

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


first = post("txn", then=[{"op": "put", "key": f"/keys/{name}", "text": "green", "parents": True} for name in "abc"])
item = post("get", key="/keys/a", with_text=True)["item"]
expected = {"value": "Z3JlZW4=", "text": "green", "version": 0, "mod_revision": first["revision"], "session": None}
assert item.items() >= expected.items(), item

swap = {
    "compare": [{"target": "version", "key": "/keys/c", "is": "=", "number": 0}],
    "then": [{"op": "set", "key": "/keys/c", "value": "cmVk"}],
    "else": [{"op": "get", "key": "/keys/c"}],
}
page = post("list", key="/keys", limit=2)
assert post("txn", **swap)["succeeded"]
again = post("txn", **swap)
assert (again["succeeded"], again["results"][0]["item"]["value"]) == (False, "cmVk"), again
assert ([child["name"] for child in page["children"]], page["more"]) == (["a", "b"], True), page
rest = post("list", key="/keys", after="/keys/b", revision=page["revision"])
assert (rest["children"][0]["item"]["value"], rest["consistency"]) == ("Z3JlZW4=", "past"), rest

error = post("txn", 409, then=[{"op": "delete", "key": "/keys/a"}, {"op": "create", "key": "/keys/b", "text": ""}])[
    "error"
]
assert (error["code"], error["op"], error["key"]) == ("key_exists", 1, "/keys/b"), error
assert post("get", 400, key="no-slash")["error"]["code"] == "bad_request"
assert post("delete", key="/keys", recursive=True)["deleted"] == 4
