"""Who is an operator: the superuser, or whoever has the token in the data directory."""

from __future__ import annotations

import base64
import os
import re
import sys
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from twisted.logger import capturedLogs, formatEvent

from tests.access.callers import Request
from tests.admin.harness import Admin
from znoded.access import token_in_memory
from znoded.access.operator import TOKEN_FILE, OperatorAccess, is_still_operator_token, read_token
from znoded.config import AuthConfig, parse
from znoded.member.routes import Members

AUTH = AuthConfig(super_digest="super:D/InIHSb7yEEbrWz8b9l71RjZJU=", sasl_users={"super": "sasl", "bob": "secret"})


def test_the_token_is_private_and_outlives_a_restart(tmp_path: Path) -> None:
    access, path = OperatorAccess(str(tmp_path), AuthConfig()), tmp_path / TOKEN_FILE
    access.create_token()
    token = read_token(str(tmp_path))
    assert path.stat().st_mode & 0o777 == 0o600
    path.chmod(0o660)
    access.create_token()
    assert path.stat().st_mode & 0o777 == 0o600
    assert access.allows(b"Bearer " + token)
    assert not access.allows(b"Bearer " + token[:-1])


def test_an_emptied_token_opens_nothing_and_is_replaced(tmp_path: Path) -> None:
    access = OperatorAccess(str(tmp_path), AuthConfig())
    (tmp_path / TOKEN_FILE).write_text("\n")
    assert not access.allows(b"Bearer ")
    access.create_token()
    assert access.allows(b"bearer " + read_token(str(tmp_path)))


def test_a_token_that_cannot_be_written_is_only_logged(tmp_path: Path) -> None:
    with capturedLogs() as events:
        OperatorAccess(str(tmp_path / "missing"), AuthConfig()).create_token()
    assert (events[0]["path"], type(events[0]["error"])) == (str(tmp_path / "missing" / TOKEN_FILE), FileNotFoundError)
    assert not OperatorAccess(str(tmp_path / "missing"), AuthConfig()).allows(b"Bearer " + b"a" * 16)


@pytest.mark.parametrize(
    ("authorization", "status"),
    [
        (b"digest super:test", 200),
        (b"Digest  super:test", 200),
        (b"Basic " + base64.b64encode(b"super:test"), 200),
        (b"Basic " + base64.b64encode(b"super:sasl"), 200),
        (None, 401),
        (b"", 403),
        (b"digest super:wrong", 403),
        (b"digest " + AUTH.super_digest.encode(), 403),
        (b"Basic " + base64.b64encode(b"bob:secret"), 403),
        (b"Basic \xff", 403),
        (b"Bearer ", 403),
    ],
)
def test_a_guarded_route_answers_the_superuser_only(tmp_path: Path, authorization: bytes | None, status: int) -> None:
    members = Members(dict, AsyncMock(**{"by_token.return_value": []}))
    admin = Admin(members, config=replace(parse({}, {}), auth=AUTH), data_dir=tmp_path)
    headers = {} if authorization is None else {"Authorization": authorization.decode("latin-1")}
    answer = admin.text("/members", fields={"remove": [3]}, headers=headers)
    assert (answer[0], "--auth" in answer[1]) == (status, status != 200)


def test_only_another_token_withdraws_a_login(tmp_path: Path) -> None:
    assert is_still_operator_token(str(tmp_path), b"a" * 16)
    for content, stays in ("", True), ("a" * 16, True), ("b" * 16, False):
        (tmp_path / TOKEN_FILE).write_text(content)
        assert is_still_operator_token(str(tmp_path), b"a" * 16) == stays


@pytest.mark.skipif(sys.platform != "linux", reason="it needs /proc")
@pytest.mark.skipif(not hasattr(os, "memfd_create"), reason="this Python was built against an old glibc")
@pytest.mark.parametrize("was_revoked", [False, True])
def test_a_server_without_its_files_offers_its_last_token(tmp_path, monkeypatch, was_revoked):
    access = OperatorAccess(str(tmp_path), AuthConfig())
    access.create_token()
    old = b"Bearer " + read_token(str(tmp_path))
    (tmp_path / TOKEN_FILE).unlink()
    monkeypatch.setattr("znoded.access.operator.REVOKED_AFTER_S", -1 if was_revoked else 3600)
    access.remember_token()
    assert not access.is_token(old)
    access.offer_token()
    offered = b"Bearer " + token_in_memory.find(str(tmp_path))
    assert (access.is_token(offered), access.is_token(old), access.is_token(b"Bearer ")) == (
        True,
        not was_revoked,
        False,
    )
    assert not token_in_memory.find(str(tmp_path / "other"))
    access.withdraw_token()
    assert not access.is_token(offered)
    assert not token_in_memory.find(str(tmp_path))


def test_a_token_is_at_least_sixteen_printable_characters(tmp_path):
    good = b"!" + b"a" * 14 + b"~"
    contents = {good: good, b" " + good + b" \r\n": good, b"\xef\xbb\xbf" + good: good, b"a" * 2_000: b"a" * 1_024}
    for content in *contents, good[1:], good + b" a", good + b"\x7f":
        (tmp_path / TOKEN_FILE).write_bytes(content)
        assert read_token(str(tmp_path)) == contents.get(content, b""), content


def test_each_new_token_is_another_and_replaces_a_link_instead_of_its_target(tmp_path):
    tokens = set()
    for _ in range(2):
        (tmp_path / TOKEN_FILE).symlink_to(tmp_path / "target")
        OperatorAccess(str(tmp_path), AuthConfig()).create_token()
        tokens.update(re.findall("^[0-9a-f]{64}\n$", (tmp_path / TOKEN_FILE).read_text()))
        (tmp_path / TOKEN_FILE).unlink()
    assert (len(tokens), list(tmp_path.iterdir())) == (2, [])


def test_a_token_on_a_read_only_mount_is_kept(tmp_path, monkeypatch):
    (tmp_path / TOKEN_FILE).write_bytes(b"a" * 16)
    monkeypatch.setattr(os, "chmod", Mock(side_effect=PermissionError))
    OperatorAccess(str(tmp_path), AuthConfig()).create_token()
    assert read_token(str(tmp_path)) == b"a" * 16


def test_a_proxy_follows_the_superusers_that_it_inherits():
    inherited = [AuthConfig()]
    access = OperatorAccess(None, lambda: inherited[-1])
    assert not access.allows(b"digest super:test")
    inherited.append(AUTH)
    assert access.allows(b"digest super:test")


def test_five_refusals_of_an_address_are_logged_in_a_minute(monkeypatch):
    access = OperatorAccess(None, AUTH)
    for now_s, count in (1_000.0, 5), (1_059.5, 0), (1_060.0, 5):
        with monkeypatch.context() as patch, capturedLogs() as events:
            patch.setattr("time.monotonic", Mock(return_value=now_s))
            for _ in range(7):
                access.log_refusal(Request(), "the reason")
        assert sum(bool(re.match("refused.*the reason", formatEvent(each))) for each in events) == count
