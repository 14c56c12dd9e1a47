"""What a server tells the command line about itself and the other members."""

import json
from types import SimpleNamespace

import pytest
from twisted.internet.defer import succeed

from tests.status.fakes import ENSEMBLE, Server
from znoded.common.word_client import IDENTITY_REQUEST, MEMBERS_REQUEST
from znoded.status.cluster_survey import NOT_CONNECTED, Reply
from znoded.status.directory import Directory
from znoded.status.four_letter_words import Words


@pytest.fixture
def server():
    server = Server(members=ENSEMBLE, client_port=21, secure_client_port=22, admin_url="https://0.0.0.0:23")
    server.tree, server.replies = SimpleNamespace(orders_writes=True), []
    survey = SimpleNamespace(on=lambda *_: None, ask=lambda *_: succeed(server.replies))
    server.directory = Directory(server, lambda: "cluster", survey)
    return server


def ask(server, question=MEMBERS_REQUEST, allowed="conf"):
    words, answers = Words(server, [allowed]), []
    words.directory = server.directory
    words.ask(question[:4], question[4:], answers.append)
    return json.loads(*answers)


def answered(number):
    return Reply(f"member {number}", number, {"member": number, "has_leader": True})


def test_members_and_reasons_are_told_only_on_request_and_where_conf_is_allowed(server):
    server.replies = [answered(2)]
    answers = ask(server), ask(server, allowed="mntr"), ask(server, IDENTITY_REQUEST)
    assert [(len(each["members"]), "not_serving" in each) for each in answers] == [(1, True), (0, False), (0, False)]


def test_a_silent_member_is_remembered_without_its_leader_and_a_removed_one_is_forgotten(server):
    server.replies = list(map(answered, range(4)))
    assert [each["member"] for each in ask(server)["members"]] == [0, 2, 3]
    server.replies = [answered(0), Reply("member 2", 2, error=NOT_CONNECTED), Reply("proxy a", None, {"member": 9})]
    assert ask(server)["members"] == [{"member": 0, "has_leader": True}, {"member": 2, "has_leader": False}]


def test_a_member_that_is_cut_off_names_the_others_by_their_lines_and_its_own_ports(server):
    server.has_leader = False
    ports = {"client": ["", 21], "client_tls": ["", 22], "https": ["", 23]}
    members = [(each["member"], each["names"], each["listeners"]) for each in ask(server)["members"]]
    assert members == [(2, ["::2"], ports), (3, ["zk-3"], ports | {"client": ["zk-3", 2181]})]


def test_the_identity_follows_the_state_of_the_server(server, monkeypatch):
    usual = {"cluster_id": "cluster", "member": 1, "has_leader": True, "is_migrating": False}
    for part, name, value, changed in [
        (server, "serving", False, {"has_leader": False}),
        (server, "is_syncing", True, {"has_leader": False}),
        (server, "is_proxy", True, {"member": None}),
        (server.tree, "orders_writes", False, {"is_migrating": True}),
    ]:
        with monkeypatch.context() as patch:
            patch.setattr(part, name, value)
            assert server.directory.identity() == usual | changed
