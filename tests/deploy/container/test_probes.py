"""The exit statuses of the image's health check and of `zkServer.sh status`, for each answer of a server."""

import pytest

from znoded.common.volume import CATCHING_UP_FILE
from znoded.deploy.container import probes
from znoded.deploy.container.__main__ import main

CLIENT, ADMIN = ("client.invalid", 12), ("admin.invalid", 34)
SERVING, WAITING = "Zxid: 0x5\nMode: follower\n", "not currently serving requests\n"


@pytest.fixture
def statuses(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))

    def probe(answers, **fields):
        at = probes.Listeners(*CLIENT, False, *ADMIN, data_dir=str(tmp_path))._replace(**fields)

        def ask_word(address, word, _timeout_s):
            if address not in answers:
                raise ConnectionRefusedError
            assert word.startswith(b"GET /commands/srvr ") if address == ADMIN else word == b"srvr" * (not at.is_tls)
            return answers[address]

        monkeypatch.setattr(probes, "send_word", ask_word)
        probes.record(at)
        return main(["healthcheck"]), main(["/bin/zkServer.sh", "status"])

    return probe


def test_a_member_is_healthy_without_a_quorum_and_a_standalone_server_must_serve(statuses):
    answers = {CLIENT: SERVING}, {CLIENT: WAITING}, {CLIENT: ""}, {}
    assert [statuses(each) for each in answers] == [(0, 0), (0, 1), (1, 1), (1, 1)]
    assert [statuses(each, is_standalone=True) for each in answers] == [(0, 0), (1, 1), (1, 1), (1, 1)]


def test_a_member_that_catches_up_is_not_healthy(statuses, tmp_path):
    (tmp_path / CATCHING_UP_FILE).touch()
    assert statuses({CLIENT: SERVING}) == (1, 0)


def test_behind_tls_the_mode_comes_from_the_admin_port(statuses, capsys):
    answers = {CLIENT: "", ADMIN: '{"server_state": "read-only"}'}
    assert (statuses(answers, is_tls=True), capsys.readouterr().out) == ((0, 0), "Mode: read-only\n")
    assert statuses(answers, is_tls=True, admin_port=0) == statuses(answers | {ADMIN: "{}"}, is_tls=True) == (0, 1)
    assert statuses({}, is_tls=True) == (1, 1)
