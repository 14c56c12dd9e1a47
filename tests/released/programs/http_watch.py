# Release: 0.5.0
# Needs: server
"""A watch over plain HTTP gives one line for each revision, and resumes without a gap or a repeat."""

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


def next_line(after):
    with urlopen(f"{API}/watch?prefix=/stream&after={after}&with_text=true") as stream:
        return next(line for line in map(json.loads, stream) if line.get("events"))


start = post("txn", then=[{"op": "put", "key": "/stream", "text": ""}])["revision"]
post("txn", then=[{"op": "put", "key": f"/stream/{name}", "text": name} for name in "ab"])
post("delete", key="/stream/a")
line = next_line(start)
assert [(each["event"], each["text"]) for each in line["events"]] == [("created", "a"), ("created", "b")], line
line = next_line(line["revision"])
assert [(each["event"], each["key"]) for each in line["events"]] == [("deleted", "/stream/a")], line
