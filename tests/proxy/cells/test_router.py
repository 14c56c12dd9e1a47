"""A proxy with two cells on a fake clock: copies that lag, cells that fail, and settings that differ."""

from __future__ import annotations

import random

import pytest
from twisted.logger import capturedLogs, formatEvent

from tests.jute.factory import i4, request
from tests.proxy.cells.in_memory import DEFAULT, LOGIN, TO_B, TO_TENANT, Front, Server, steps_of_a_move
from tests.server.harness import create, exists, get_data, ping, set_data
from tests.tenants.harness import POLICIES, identity
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.jute.primitives import Reader
from znoded.proxy.feed import wire
from znoded.tree.commands import encode_command
from znoded.tree.znode import data_of


def test_a_create_waits_to_hear_of_a_tenant_that_another_cell_has_just_got(network, cells):
    a, b = cells
    front = Front(network)
    client = front.client(DEFAULT)
    front.pipe("b").is_held = True
    b.onboard()
    assert front.ask(client, create(1, b"/t"), create(2, b"/free"), exists(3, b"/free")) == []
    front.pipe("b").is_held = False
    network.wait(0.1)
    assert client.replies() == [(1, ErrorCode.NO_AUTH), (2, 0), (3, 0)]
    assert b"/t" not in a.raw.nodes


def test_only_a_new_top_level_name_depends_on_a_silent_cell(network, cells):
    a, b = cells
    a.write(create(1, b"/old"))
    b.onboard()
    front = Front(network)
    client = front.client(DEFAULT)
    del network.listening["b:1"]
    front.pipe("b").is_held = True
    assert front.ask(client, create(1, b"/old/x"), create(2, b"/new"), get_data(3, b"/old/x")) == [(1, 0)]
    network.wait(1.1)
    assert client.replies() == [(2, ErrorCode.SYSTEM_ERROR), (3, 0)]
    network.wait_pinging(5, client)
    assert front.ask(client, exists(4, b"/t"), exists(5, b"/new"), exists(6, b"/"), ping()) == [
        (4, ErrorCode.NO_AUTH),
        (5, ErrorCode.SYSTEM_ERROR),
        (6, 0),
        (-2, 0),
    ]


def test_a_malformed_request_is_answered_as_without_cells(network, cells):
    a, b = cells
    b.onboard()
    front = Front(network)
    frames = [
        request(1, Op.CREATE),
        request(2, Op.GET_DATA, i4(-5)),
        request(3, Op.GET_DATA, i4(1 << 30), b"/x"),
        request(4, Op.MULTI, b"abc"),
        create(5, b"t"),
        create(6, b"xt"),
        create(7, b""),
    ]
    for frame in frames:
        assert front.ask(front.client(DEFAULT), frame) == a.site.ask(a.site.client(), frame), frame


def test_each_cell_has_its_own_superuser_and_required_login(network):
    Server(network, "a")
    other = {"auth.super_digest": identity("other").removeprefix("digest:"), "auth.require": ["digest"]}
    Server(network, "b", **other)
    front = Front(network)
    assert front.ask(front.client(DEFAULT), exists(1, b"/")) == [(1, 0)]
    assert front.ask(front.client(TO_B), exists(1, b"/")) == [(1, ErrorCode.SESSION_CLOSED_REQUIRE_AUTH)]
    for port, expected in ((TO_B, ErrorCode.NO_AUTH), (DEFAULT, 0)):
        client = front.client(port)
        front.ask(client, LOGIN, create(1, POLICIES))
        assert front.ask(client, create(2, POLICIES + b"/t", b"{}")) == [(2, expected)]


def test_equal_session_ids_of_two_cells_are_two_sessions(network, cells, monkeypatch):
    front = Front(network)
    for cell in cells:
        monkeypatch.setattr(cell.site.member.state, "next_session_id", lambda: 1 << 56 | (1 << 56) - 2)
    in_a, in_b = front.client(DEFAULT), front.client(TO_B)
    assert in_a.session_id == in_b.session_id
    assert front.connect(TO_B, session_id=in_a.session_id, password=in_a.password).established() == 0
    assert front.ask(in_a, create(1, b"/a")) == front.ask(in_b, create(1, b"/b")) == [(1, 0)]


@pytest.mark.parametrize(("failing", "port"), [("a", TO_B), ("b", DEFAULT)])
def test_a_failed_copy_ends_only_its_own_cell(network, cells, failing, port):
    front = Front(network)
    staying, leaving = front.client(port), front.client(DEFAULT + TO_B - port)
    proxy = front.proxies[failing]
    unknown = encode_command(0, 0, 0, 0, -999, b"", b"")
    (frame,) = wire.command_frames(len(proxy.sessions) + 2, [unknown])
    front.pipe(failing).proxy_end.dataReceived(frame)
    network.wait(2)
    assert leaving.is_closed
    assert "restart the proxy to serve this cell again" in front.router.cells[failing].health.fault
    assert front.ask(staying, set_data(1, b"/")) == front.ask(front.client(port), set_data(1, b"/")) == [(1, 0)]


def test_the_log_names_the_cell_whose_clients_are_disconnected(network, cells):
    front = Front(network)
    del network.listening["b:1"]
    with capturedLogs() as events:
        front.pipe("b").lose()
        network.wait(6)
    (line,) = (line for line in map(formatEvent, events) if line.startswith("no leader"))
    assert line.endswith("closing client connections of cell b")


def test_two_names_for_one_cluster_are_logged_once(network):
    network.listening["b:1"] = Server(network, "a").site.parts
    with capturedLogs() as events:
        Front(network)
        network.wait(3)
    assert [event["twins"] for event in events if "twins" in event] == [
        "cells a and b are the same cluster; check their upstream addresses"
    ]


def test_a_proxy_that_has_not_seen_a_move_does_not_expire_a_session_of_the_new_cell(network, cells):
    a, b = cells
    a.onboard()
    current, behind = Front(network), Front(network)
    behind.pipe("a").is_held = behind.pipe("b").is_held = True
    for step in steps_of_a_move(a, b):
        step()
    client = current.client(TO_TENANT)
    session = {"session_id": client.session_id, "password": client.password}
    resumed = behind.connect(TO_TENANT, **session)
    behind.pipe("a").is_held = False
    network.settle()
    assert (resumed.is_closed, resumed.frames()) == (True, [])
    behind.pipe("b").is_held = False
    network.settle()
    assert behind.connect(TO_TENANT, **session).established()


@pytest.mark.tier("units")
@pytest.mark.parametrize("seed", range(8))
def test_moves_under_lagging_proxies_lose_no_write_and_serve_no_old_value(network, cells, seed):
    """One client counts in /t, through any proxy. A stranger keeps trying to create /t in either cell."""
    chance, (a, b) = random.Random(seed), cells
    a.onboard()
    fronts = [Front(network), Front(network)]
    strangers = [front.client(port) for front in fronts for port in (DEFAULT, TO_B)]
    steps = [*steps_of_a_move(a, b), *steps_of_a_move(b, a), *steps_of_a_move(a, b)]
    client, session, zxid, sent, acknowledged, in_flight = None, {}, 0, 0, 0, {}
    sent_in_moves = 0
    for turn in range(2000):
        sent_in_moves = sent if steps else sent_in_moves
        if acknowledged == sent > sent_in_moves:
            break
        for pipe in network.pipes:
            pipe.is_held = bool(steps) and (pipe.is_held ^ (chance.random() < 0.3))
        if steps and chance.random() < 0.15:
            steps.pop(0)()
        chance.choice(strangers).send(create(1, b"/t"))
        if client is None or client.is_closed or (steps and chance.random() < 0.1):
            client, in_flight = chance.choice(fronts).connect(TO_TENANT, zxid=zxid, **session), None
        elif in_flight == {}:
            sent += 1
            in_flight = {2 * sent: None, 2 * sent + 1: acknowledged}
            client.send(set_data(2 * sent, b"/t", b"%d" % sent), get_data(2 * sent + 1, b"/t"))
        network.wait(0.025)
        if in_flight is None and client.transport.value():
            is_open, in_flight = client.established(), {}
            session = {"session_id": client.session_id, "password": client.password} if is_open else {}
            zxid *= bool(is_open)
        for reader in map(Reader, client.frames()):
            xid, seen, error = reader.int(), reader.long(), reader.int()
            least = in_flight.pop(xid)
            zxid = max(zxid, seen)
            assert error in (0, ErrorCode.NO_AUTH, ErrorCode.NOT_READ_ONLY), (seed, turn)
            if not error and least is None:
                acknowledged = xid // 2
            elif not error:
                assert int(reader.buffer()) >= least, (seed, turn)
    else:
        pytest.fail(f"the client never got to the new cell, with the seed {seed}")
    assert not [reply for stranger in strangers for reply in stranger.replies() if reply == (1, 0)]
    assert b"/t" not in a.raw.nodes
    assert data_of(b.raw.nodes[b"/t"]) == b"%d" % sent
