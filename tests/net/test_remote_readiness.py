"""Another member counts as down only if it certainly is."""

import socket
from io import BytesIO
from unittest.mock import Mock

from znoded.net.http.remote_readiness import Readiness, State, readiness_at


def answering(status, header=""):
    return Mock(makefile=lambda _mode: BytesIO(f"HTTP/1.0 {status} X\r\n{header}\r\n".encode()))


def test_each_answer_and_failure_has_its_state(monkeypatch):
    for outcome, expected in (
        (answering(200), Readiness(State.READY)),
        (answering(503, "znoded-revision: r7\r\n"), Readiness(State.NOT_READY, "r7")),
        (answering(403), Readiness(State.UNKNOWN)),
        (answering("garbage"), Readiness(State.UNKNOWN)),
        (TimeoutError(), Readiness(State.UNKNOWN)),
        (socket.gaierror(socket.EAI_AGAIN, ""), Readiness(State.UNKNOWN)),
        (socket.gaierror(socket.EAI_NONAME, ""), Readiness(State.DOWN)),
        (ConnectionRefusedError(), Readiness(State.DOWN)),
    ):
        monkeypatch.setattr(socket, "create_connection", connect := Mock(side_effect=[outcome]))
        assert readiness_at("member.invalid:2888", 8123, is_tls=False) == expected
        assert connect.call_args.args[0] == ("member.invalid", 8123)
