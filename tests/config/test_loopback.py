"""The warning of a peer port on loopback."""

import socket

import pytest

from tests.config.messages import mentions
from znoded.common.addresses import endpoint_at, is_ip_address
from znoded.config import parse
from znoded.config.loopback import loopback_warning

HOSTS = {
    "debian": ["127.0.1.1"],
    "six": ["::1"],
    "both": ["127.0.1.1", "192.0.2.1"],
    "far": ["192.0.2.2"],
    "localhost": ["127.0.0.1", "::1"],
}


@pytest.fixture(autouse=True)
def names(monkeypatch):
    def resolve(host, _port):
        if host not in HOSTS and not is_ip_address(host):
            raise socket.gaierror
        return [((each, 0),) for each in HOSTS.get(host, [host])]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)


def warning(interface, other):
    members = {"1": {"peer": "debian:2888"}, "2": {"peer": f"{other}:2889"}}
    return loopback_warning(parse({"cluster": {"listen": endpoint_at("2888", interface), "members": members}}))


@pytest.mark.parametrize(
    ("interface", "other", "address", "remedy"),
    [
        ("debian", "far", "127.0.1.1:2888", "/etc/hosts"),
        ("debian", "unknown", "127.0.1.1:2888", "/etc/hosts"),
        ("six", "far", "[::1]:2888", "/etc/hosts"),
        ("::1", "192.0.2.2", "[::1]:2888", "cluster.listen"),
        ("localhost", "far", "127.0.0.1:2888", "quorumListenOnAllIPs"),
    ],
)
def test_it_names_the_address_and_the_remedy(interface, other, address, remedy):
    assert address in warning(interface, other)
    assert remedy in warning(interface, other)


@pytest.mark.parametrize(
    ("interface", "other"),
    [("", "far"), ("both", "far"), ("unknown", "far"), ("debian", "debian"), ("::1", "[::1]"), ("six", "127.0.0.2")],
)
def test_a_reachable_port_or_a_cluster_on_one_machine_gets_none(interface, other):
    assert warning(interface, other) == ""


def test_a_standalone_server_gets_none():
    assert loopback_warning(parse({})) == ""


def test_it_names_the_first_other_member_that_is_elsewhere():
    members = {str(n): {"peer": f"{host}:288{n}"} for n, host in enumerate(("both", "six", "far", "unknown"), 1)}
    named, literal, unix = (
        loopback_warning(parse({"cluster": {"listen": listen, "members": members}}))
        for listen in ("tcp:77:interface=debian", "127.0.0.1:77", "unix:peer")
    )
    assert mentions(named, "127.0.1.1:77 far debian /etc/hosts tcp:77")
    assert (mentions(literal, "127.0.0.1:77 far"), "/etc/hosts" in literal, unix) == (True, False, "")
