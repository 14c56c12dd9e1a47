"""`znoded members`: the table an operator gets, and the exit status a script gets."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest

from tests.cli.cluster.reports import cluster
from znoded.command import main

MEMBER = {
    "number": 1, "raft_id": 1, "role": "voter", "phase": "voter", "peer": "a:2888", "client": "a:2181", "leads": True,
    "connected": True, "match_index": 9, "lag_entries": 0, "blocks": "", "incarnation": "", "zone": "", "priority": 100,
    "unfit": "",
}  # fmt: skip
LAGS = {**MEMBER, "number": 12, "leads": False, "connected": False, "lag_entries": None, "blocks": "not connected"}

Ask = Callable[..., int]


@pytest.fixture
def posted() -> list[Any]:
    return []


@pytest.fixture
def ask(posted: list[Any]) -> Iterator[Ask]:
    """Runs `znoded members` against a listener that gives this answer, or (status, answer); gives the exit status."""
    said: list[Any] = []

    class Listener(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            (answer,) = said
            if self.path in ("/cluster/id", "/cluster/listeners"):
                answer = {"cluster_id": "01" * 16, "member": 1, "has_leader": True, "is_migrating": False}
            elif self.path == "/cluster":
                answer = (answer if isinstance(answer, dict) else {}) | {"servers": []}
            else:
                assert self.path == "/members"
            status, answer = answer if isinstance(answer, tuple) else (200, answer)
            self.send_response(status)
            self.end_headers()
            self.wfile.write(answer if isinstance(answer, bytes) else json.dumps(answer).encode())

        def do_POST(self) -> None:
            posted.append(json.loads(self.rfile.read(int(self.headers["content-length"]))))
            self.do_GET()

        def log_message(self, format: str, *args: object) -> None:
            """Say nothing."""

    def run(answer: Any, *words: str, scheme: str = "http://") -> int:
        said[:] = [answer]
        return main(["members", "--admin", f"{scheme}127.0.0.1:{server.server_port}/", *words])

    with HTTPServer(("127.0.0.1", 0), Listener) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        yield run
        server.shutdown()
        thread.join()


def test_all_is_well(ask: Ask, capsys: pytest.CaptureFixture[str]) -> None:
    assert ask({"member": 2, "leader": 1, "term": 7, "members": [MEMBER]}) == 0
    assert capsys.readouterr().out == (
        "member 2 answers; member 1 leads, in term 7\n"
        "\n"
        "number  role   phase  connected  lag  peer    client  blocks\n"
        "1 *     voter  voter  yes        0    a:2888  a:2181\n"
    )


def test_an_unfit_member_fails_strict_and_zones_are_shown(ask: Ask, capsys: pytest.CaptureFixture[str]) -> None:
    fit = {**MEMBER, "zone": "a", "priority": 100, "unfit": ""}
    unfit = {**MEMBER, "number": 2, "leads": False, "zone": "", "priority": 0, "unfit": "its disk is full"}
    assert ask({"member": 1, "leader": 1, "term": 7, "members": [fit]}, "--strict") == 0
    assert ask({"member": 1, "leader": 1, "term": 7, "members": [fit, unfit]}, "--strict") == 1
    assert ask({"member": 1, "leader": 1, "term": 7, "members": [fit, unfit]}) == 0
    assert capsys.readouterr().out.splitlines()[-3:] == [
        "number  role   phase  connected  lag  peer    client  zone  priority  blocks",
        "1 *     voter  voter  yes        0    a:2888  a:2181  a     100",
        "2       voter  voter  yes        0    a:2888  a:2181  -     0         unfit: its disk is full",
    ]


def test_incarnations_are_shown_on_request(ask: Ask, capsys: pytest.CaptureFixture[str]) -> None:
    ask({"member": 1, "leader": 1, "term": 7, "members": [{**MEMBER, "incarnation": "ab12"}, LAGS]}, "--incarnations")
    assert capsys.readouterr().out.endswith("\nmember 1: incarnation ab12\nmember 12: incarnation not recorded\n")


def test_what_is_missing_is_said_and_is_a_failure(ask: Ask, capsys: pytest.CaptureFixture[str]) -> None:
    assert ask({"member": 1, "leader": 1, "term": 7, "members": [MEMBER, LAGS]}) == 1
    assert capsys.readouterr().out.splitlines()[-1] == (
        "12      voter  voter  no         ?    a:2888  a:2181  not connected"
    )


def test_a_cell_without_a_leader_is_a_failure(ask: Ask, capsys: pytest.CaptureFixture[str]) -> None:
    assert ask({"member": 1, "leader": 0, "term": 7, "members": [{**MEMBER, "leads": False}]}) == 1
    assert capsys.readouterr().out.startswith("member 1 answers; no leader is known, in term 7\n")


def test_a_member_that_has_nothing_to_tell_says_why(ask: Ask, capsys: pytest.CaptureFixture[str]) -> None:
    assert ask((503, {"error": "it waits"})) == 1
    assert capsys.readouterr().err.endswith("/members answers 503: it waits\n")


def test_an_address_needs_no_scheme(ask: Ask, capsys: pytest.CaptureFixture[str]) -> None:
    assert ask((503, {"error": "it waits"}), scheme="") == 1
    assert capsys.readouterr().err.startswith("http://127.0.0.1:")


@pytest.mark.tier("servers")
def test_who_reads_no_further_gets_no_traceback(tmp_path: Path) -> None:
    config = tmp_path / "member.toml"
    config.write_text("member = 1")
    command = [sys.executable, "-c", "import sys; from znoded.command import main; sys.exit(main())", "check-config"]
    reader, writer = os.pipe()
    os.close(reader)
    done = subprocess.run([*command, str(config)], stdout=writer, stderr=subprocess.PIPE, text=True, check=False)
    os.close(writer)
    assert (done.returncode, done.stderr) == (1, "")


@pytest.mark.parametrize(
    "answer", [(404, b""), (500, b"<html>"), b"<html>", {"members": []}, [], {"leader": 0, "members": [3]}]
)
def test_anything_else_that_answers_is_a_failure(ask: Ask, capsys: pytest.CaptureFixture[str], answer: Any) -> None:
    assert ask(answer) == 1
    output = capsys.readouterr()
    assert output.out == ""
    assert output.err


@pytest.mark.parametrize("admin", ["http://127.0.0.1:{}", "127.0.0.1:{}", "", "http://["])
def test_nobody_that_answers_is_a_failure(capsys: pytest.CaptureFixture[str], admin: str) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        assert main(["members", "--admin", admin.format(closed.getsockname()[1])]) == 1
    assert "--admin names the URL" in capsys.readouterr().err


def test_member_zero_may_lead(ask: Ask, capsys: pytest.CaptureFixture[str]) -> None:
    assert ask({"member": 0, "leader": 0, "term": 7, "members": [{**MEMBER, "number": 0}]}) == 0
    assert "member 0 leads" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("words", "request_"),
    [
        (("add", "server.4=d:1:2", "server.5=e:1:2"), {"add": ["server.4=d:1:2", "server.5=e:1:2"]}),
        (("remove", "4", "5"), {"remove": [4, 5]}),
        (("replace", "3"), {"replace": [3], "add": []}),
        (("replace", "3", "server.3=d:1:2"), {"replace": [3], "add": ["server.3=d:1:2"]}),
        (("replace", "3", "server.4=d:1:2"), {"remove": [3], "add": ["server.4=d:1:2"]}),
        (("replace", "3", "server.31=d:1:2"), {"remove": [3], "add": ["server.31=d:1:2"]}),
    ],
)
def test_a_change_goes_to_the_listener_named_before_the_subcommand(ask, posted, capsys, words, request_) -> None:
    assert ask({"servers": ["server.1=a:1:2:participant"]}, *words) == 0
    assert posted == [request_]
    assert capsys.readouterr().out.startswith("server.1=a:1:2:participant\n")


@pytest.mark.parametrize("words", ["add server.4=d:1 --json", "--json remove 4", "replace 4 --json"])
def test_a_change_has_json(ask: Ask, capsys: pytest.CaptureFixture[str], words: str) -> None:
    assert ask({"servers": ["server.1=a:2888"]}, *words.split()) == 0
    assert json.loads(capsys.readouterr().out) == {"servers": ["server.1=a:2888"]}


def test_json_keeps_the_exit_status(ask: Ask, capsys: pytest.CaptureFixture[str]) -> None:
    answer = {"member": 1, "leader": 1, "term": 7, "members": [MEMBER, LAGS]}
    assert ask(answer, "--json", "--incarnations") == 1
    assert json.loads(capsys.readouterr().out) == answer


def test_a_new_line_gets_a_client_address_like_the_others_unless_forced(scripted) -> None:
    others = {f"m{n}": {"peer": f"127.0.0.{n}:2888", "client": f"127.0.0.{n}:2181"} for n in (1, 2, 3)}
    listed = {name: each | {"client_addresses": [each["client"]]} for name, each in others.items()}
    scripted.routes |= {"/cluster": cluster(**listed), "/members": {"servers": []}}
    line = "server.4=127.0.0.4:2888"
    for words in ["add", line], ["replace", 3, line]:
        scripted.znoded.ok("members", *words)
        assert scripted.requests[-1][-1]["add"][0].endswith("2181")
        scripted.znoded.ok("members", *words, "--force")
        assert scripted.requests[-1][-1]["add"] == [line]


def test_a_change_fails_if_something_else_answers(ask: Ask, capsys: pytest.CaptureFixture[str]) -> None:
    assert [ask(answer, "remove", "4", "--json") for answer in ({}, (404, b""))] == [1, 1]
    assert capsys.readouterr().out == ""
