"""The server lines of `znoded members add`, which need no election port."""

import pytest

from znoded.zab_raft.membership.server_lines import BadServers, parse_members, parse_operator_line


@pytest.mark.parametrize(
    ("given", "line"),
    [
        ("server.4=d:2888", "server.4=d:2888:3888:participant"),
        ("server.4=d:2888;2181", "server.4=d:2888:3888:participant;0.0.0.0:2181"),
        (" server.4 = d:2888:observer;d:2181", "server.4=d:2888:3888:observer;d:2181"),
        ("server.4=[::1]:2888;[::1]:2181", "server.4=[::1]:2888:3888:participant;[::1]:2181"),
        ("server.4=d:2888:5000:observer;d:2181", "server.4=d:2888:5000:observer;d:2181"),
        ("server.4=d:2888:5000", "server.4=d:2888:5000:participant"),
    ],
)
def test_a_line_with_or_without_it(given, line):
    assert parse_operator_line(given).line == line


@pytest.mark.parametrize("given", ["server.4=d", "server.4=d:1:voter", "server.4=d:1;x", "d:1", "version=1"])
def test_an_error_shows_the_line_as_it_was_given_and_the_short_form(given):
    with pytest.raises(BadServers, match=rf"{given}.*HOST:PORT\[:ELECTION_PORT\]"):
        parse_operator_line(given)


def test_a_reconfig_needs_it_as_in_zookeeper():
    with pytest.raises(BadServers):
        parse_members("server.4=d:2888;2181")
