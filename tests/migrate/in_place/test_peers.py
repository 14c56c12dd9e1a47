"""How the commands on the machines of an ensemble choose their ports, find each other and take turns."""

from __future__ import annotations

import errno
import json
import socket
from dataclasses import asdict, replace
from io import BytesIO
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from tests.migrate.in_place.host import lacking
from tests.support.server_process import free_port
from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place import peers, ports, rendezvous
from znoded.migrate.in_place.peers import Peers, round_trips_s
from znoded.migrate.in_place.rendezvous import Offer, Status

OFFER = Offer(5, 7805, {"3": "a:2883:3883", "5": "b:2885:3885"}, ("", 2181), ("::1", 2281))


def test_a_command_answers_with_its_present_state_while_it_runs():
    port, answers = free_port(), [Status(OFFER, "leader", True, False), Status(OFFER, "", False, True)]
    with rendezvous.serve_status("127.0.0.1", port, iter(answers).__next__):
        assert [rendezvous.query(host, port) for host in ("127.0.0.1", "[127.0.0.1]")] == answers
        with pytest.raises(MigrationError, match=str(port)), rendezvous.serve_status("127.0.0.1", port, list):
            pass
    assert rendezvous.query("127.0.0.1", port) is None


def test_only_a_well_formed_answer_counts(monkeypatch):
    def ask(line):
        connection = BytesIO(line if isinstance(line, bytes) else json.dumps(line).encode())
        connection.makefile = lambda _mode: connection
        monkeypatch.setattr(socket, "create_connection", lambda *_: connection)
        return rendezvous.query("127.0.0.1", 7804)

    valid = {"offer": asdict(OFFER), "mode": "leader", "has_verified": True, "claims_restart": False}
    assert ask(valid) == Status(OFFER, "leader", True, False)
    faults = {"server": "5"}, {"peer_port": None}, {"lines": {"5": "b"}}, {"plain": [2181, ""]}, {"secure": 7}
    wrong = [valid | {"offer": asdict(OFFER) | each} for each in faults]
    for line in (*wrong, b"", b"SSH-2.0", b"7", b"{}", b"[" * 5000, valid | {"mode": "x" * 70_000}):
        assert ask(line) is None


def test_a_machine_is_found_at_any_of_its_ports_and_later_only_at_that_one(host, monkeypatch):
    own = replace(host.offers[5], peer_port=7829)
    offers = {7804: host.offers[8], 7816: replace(own, lines=own.lines | {"8": "127.0.0.8:1:2"}), 7828: own}
    answers = {("127.0.0.5", port): Status(offer, "", False, False) for port, offer in offers.items()}
    monkeypatch.setattr(rendezvous, "query", lambda *address: answers.get(address))
    assert Peers(host.plan, {}).query(5).offer == Peers(host.plan, {5: own}).query(5).offer == own
    assert Peers(host.plan, host.offers).query(5) is None
    answers["127.0.0.1", 7828] = answers.pop(("127.0.0.5", 7828))
    wildcard = replace(host.plan.offer, lines=own.lines | {"5": "0.0.0.0:2885:3885"})
    assert Peers(replace(host.plan, offer=wildcard), {}).query(5).offer == own


def test_of_machines_that_claim_a_restart_the_lowest_keeps_its_claim(host):
    middle = Peers(replace(host.plan, offer=host.offers[5]), {})
    for rivals, keeps in [([3, 8], False), ([3], False), ([8], True), ([], True)]:
        # A rival is seen only after the own claim: otherwise both could miss each other.
        middle.query = lambda n, rivals=rivals: Status(OFFER, "", True, middle.claims_restart and n in rivals)
        assert (middle.claim_restart(), middle.claims_restart) == (rivals, keeps)
    host.others.clear()
    assert Peers(host.plan, {}).claim_restart() == []


def test_the_round_trip_is_the_best_of_five_at_the_first_port_that_answers(host, monkeypatch):
    delays = {("127.0.0.5", 7804): [9, 7, 4, 8, 6], ("127.0.0.5", 2885): [1] * 5, ("127.0.0.8", 2888): [5, 5, 5, 5, 3]}

    def connect(connection, address):
        assert connection.gettimeout() == 1
        if not delays.get(address):
            raise TimeoutError
        host.now_s += delays[address].pop(0)
        raise ConnectionRefusedError

    one_thread = peers.ThreadPoolExecutor(1)
    monkeypatch.setattr(peers, "ThreadPoolExecutor", lambda: one_thread)
    monkeypatch.setattr(peers, "time", SimpleNamespace(perf_counter=lambda: host.now_s))
    monkeypatch.setattr(socket.socket, "connect", connect)
    assert round_trips_s(host.plan) == {5: 4, 8: 3}


def test_ports_are_chosen_that_are_free_on_their_interface_and_not_reserved(monkeypatch):
    def listen_at(interface, port):
        if interface not in ("10.0.0.5", "127.0.0.1"):
            raise OSError(errno.EADDRNOTAVAIL, "not here")
        if (interface, port) in {("10.0.0.5", 105), ("127.0.0.1", 119), ("127.0.0.1", 140), ("10.0.0.5", 142)}:
            raise OSError(errno.EADDRINUSE, "in use")
        return BytesIO()

    monkeypatch.setattr(ports, "listen_at", listen_at)
    choices = ports.candidates(100, [8, 3, 5], 5)
    assert ports.first_free(choices, "10.0.0.5", {130}) == (140, 141, 142, 143)
    for interface, values in [
        ("10.0.0.5", ["104-107, 116-119, 128-131, 140-143"]),
        ("x", ["x:104", "not here"]),
        ("", ["*:104"]),
    ]:
        with pytest.raises(MigrationError) as raised:
            ports.first_free(choices, interface, {130, 143})
        assert not lacking(str(raised.value), *values)


def test_a_listener_for_every_interface_takes_both_families_where_it_can(monkeypatch):
    monkeypatch.setattr(socket, "create_server", create := MagicMock())
    for interface, has_both, options in [
        ("", True, {"family": socket.AF_INET6, "dualstack_ipv6": True}),
        ("", False, {"family": socket.AF_INET}),
        ("::1", True, {"family": socket.AF_INET6}),
        ("127.0.0.1", True, {"family": socket.AF_INET}),
    ]:
        monkeypatch.setattr(socket, "has_dualstack_ipv6", MagicMock(return_value=has_both))
        ports.listen_at(interface, 7800)
        create.assert_called_with((interface, 7800), **options)
