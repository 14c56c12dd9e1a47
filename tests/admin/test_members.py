"""POST /members: who may, and what is taken."""

from __future__ import annotations

import pytest

from tests.admin.harness import Admin
from znoded.access.operator import OperatorAccess, read_token
from znoded.config import AuthConfig
from znoded.member.operator_changes import Cause, ChangeFailed
from znoded.member.routes import Members


class Changes:
    def __init__(self):
        self.requests = []
        self.failure = None

    async def by_token(self, add, remove, replace):
        if self.failure:
            raise self.failure
        self.requests.append((add, remove, replace))
        return add


@pytest.fixture
def changes():
    return Changes()


@pytest.fixture
def post(tmp_path, changes):
    access = OperatorAccess(str(tmp_path), AuthConfig())
    access.create_token()

    def post(body, token=None):
        headers = {"Authorization": "Bearer " + (token or read_token(str(tmp_path))).decode()}
        return Admin(Members(dict, changes), data_dir=tmp_path).json("/members", body=body, headers=headers)

    return post


def test_a_change_needs_the_token(post, changes):
    body = b'{"add": ["server.4=d:1:2"], "replace": [0]}'
    assert post(body, token=b"x" * 64)[0] == 403
    assert changes.requests == []
    assert post(body) == (200, {"servers": ["server.4=d:1:2"]})
    assert changes.requests == [(["server.4=d:1:2"], [], [0])]


@pytest.mark.parametrize(
    "body",
    [
        *(b"", b"\xff", b"[1]", b"{}", b'{"remove": []}', b'{"remove": 3}', b'{"remove": ["3"]}'),
        *(b'{"remove": [true]}', b'{"delete": [3]}', b'{"add": "server.4=d:1:2"}'),
        pytest.param(b"[" * 60_000, id="nested"),
    ],
)
def test_a_malformed_request_changes_nothing(post, changes, body):
    status, answer = post(body)
    assert (status, changes.requests) == (400, [])
    assert answer["error"].startswith("expected a JSON object")


@pytest.mark.parametrize(
    ("cause", "status", "code"),
    list(zip(Cause, (400, 409, 503, 504), ("bad_request", "conflict", "unavailable", "outcome_unknown"), strict=True)),
)
def test_a_failure_is_explained(post, changes, cause, status, code):
    changes.failure = ChangeFailed(cause, "why")
    assert post(b'{"remove": [3]}') == (status, {"error": "why", "code": code})
