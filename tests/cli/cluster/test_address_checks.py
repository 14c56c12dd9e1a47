"""Which published client addresses get a warning, and what `members add` makes of a line."""

import shlex
import socket

import click
import pytest

from tests.cli.running import Znoded
from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_until
from znoded.cli.cluster import address_checks
from znoded.cli.cluster.address_checks import Published, adjust_server_lines, probe_addresses, published_at_hosts
from znoded.cli.connection.zk_client import Connection
from znoded.common.word_client import send_word
from znoded.zab_raft.membership.server_lines import parse_operator_line

PORTS = {
    "plain": (["0.0.0.0:2181"], [], False),
    "tls": ([], ["[::]:2281"], False),
    "both": (["0.0.0.0:2181"], ["0.0.0.0:2281"], False),
    "unified": (["0.0.0.0:2181"], ["0.0.0.0:2281"], True),
    "tls,local": (["127.0.0.1:2181"], ["0.0.0.0:2281"], False),
    "none": ([], [], False),
}


@pytest.fixture(autouse=True)
def only_loopback(monkeypatch):
    """The other hosts are made up."""

    def ask(address, *rest):
        if address.host != "127.0.0.1":
            raise socket.gaierror
        return send_word(address, *rest)

    monkeypatch.setattr(address_checks, "send_word", ask)


def cluster(ports, *ends):
    """Each member has a word in `ports`, and the end of its server line."""
    found = Published({n: parse_operator_line(f"server.{n}=m{n}:2888{end}") for n, end in enumerate(ends, 1)}, {})
    for number, kind in enumerate(ports.split(), 1):
        if kind != "down":
            found.add_listeners(number, *PORTS[kind])
    return found


@pytest.mark.parametrize(
    "published",
    [
        cluster("both both", "", ""),
        cluster("plain down", ";2181", ";m2:2181"),
        cluster("plain plain", ";nat:1", ";nat:2"),
        cluster("plain plain", ";2181", ":observer"),
        cluster("plain none", ";2181", ""),
        cluster("unified unified", ";2181", ";2181"),
        cluster("tls,local tls,local", ";2281", ";2281"),
    ],
)
def test_an_ordinary_cluster_has_no_warning(published):
    assert published.warnings() == []


@pytest.mark.parametrize(
    ("published", "fault", "mended"),
    [
        (cluster("tls tls", "", ";2281"), "member 1 has no client address", {1: "m1:2281", 2: "m2:2281"}),
        (cluster("down tls", "", ":observer;2281"), "member 1 has no", {1: "m1:2281", 2: "m2:2281"}),
        (cluster("both both", ";2181", ";2181"), "m1:2181 of member 1 takes no TLS clients", {}),
        (cluster("plain tls", ";2181", ";2281"), "m2:2281 of member 2 takes no plain clients", {}),
        (cluster("unified unified", ";2181", ";2281"), "takes no plain", {1: "m1:2181", 2: "m2:2181"}),
    ],
)
def test_a_warning_has_the_lines_that_mend_it(published, fault, mended):
    ((_, message),) = published.warnings()
    assert fault in message
    lines = adjust_server_lines(published, shlex.split(message.partition("members add")[2]), [])
    published.members.update({each.number: each for each in map(parse_operator_line, lines)})
    assert (published.addresses, published.warnings()) == (mended, [])


def test_a_forwarded_port_is_not_closed(capsys):
    with socket.socket() as forwarder:
        forwarder.bind(("127.0.0.1", 0))
        end = f";127.0.0.1:{forwarder.getsockname()[1]}"
        assert probe_addresses(cluster("plain down", end, end)).closed == [1]
        with pytest.raises(click.ClickException, match=r"is closed.*--force"):
            adjust_server_lines(cluster("plain", ""), [f"server.1=m1:2888{end}"], [])
        assert adjust_server_lines(cluster("plain", ";2181"), [f"server.1=m1:2888{end}"], []) == [
            f"server.1=m1:2888{end}"
        ]
        assert "is closed" in capsys.readouterr().err
        forwarder.listen()
        assert probe_addresses(cluster("plain", end)).closed == []


@pytest.mark.parametrize(
    ("end", "line", "clients"),
    [
        ("", "server.3=m3:2888", {3: ""}),
        ("", "server.3=m3:2888;2181", {3: ""}),
        ("", "server.2=m2:2888;m2:2281", {1: "m1:2281", 2: "m2:2281"}),
        (";2281", "server.3=m3:2888", {3: "m3:2281"}),
        (";2281", "server.3=m3:2888;nat:7", {3: "nat:7"}),
        (";2281", "server.3=m3:2888:observer", {3: ""}),
        (";2281", "server.3=m2:2889", {3: ""}),
        (";2281", "server.2=m2:2888:observer", {2: "0.0.0.0:2281"}),
        (";2281", "server.2=moved:2888", {2: "moved:2281"}),
    ],
)
def test_a_line_is_fitted_to_the_other_members(end, line, clients):
    lines = adjust_server_lines(cluster("tls tls", end, end), [line], [])
    assert {each.number: each.client for each in map(parse_operator_line, lines)} == clients


def test_a_new_voter_follows_members_that_publish_only_their_plain_ports():
    (line,) = adjust_server_lines(cluster("both both", ";2181", ";2181"), ["server.3=m3:2888"], [])
    assert parse_operator_line(line).client == "m3:2181"


def test_a_first_address_of_the_wrong_kind_is_refused():
    with pytest.raises(click.ClickException, match="takes no TLS clients"):
        adjust_server_lines(cluster("both both", "", ""), ["server.1=m1:2888;2181", "server.2=m2:2888;2281"], [])


def test_a_first_list_that_suits_one_kind_of_client_gets_a_warning(capsys):
    assert adjust_server_lines(cluster("both", ""), ["server.1=m1:2888;2181"], []) == ["server.1=m1:2888;2181"]
    assert "takes no TLS clients" in capsys.readouterr().err


@pytest.mark.tier("servers", only=["True"])
@pytest.mark.parametrize("is_unified", [True, False])
def test_the_kinds_of_a_real_members_ports(tmp_path, is_unified):
    Znoded().ok("certs", tmp_path / "pki", "--hosts", "localhost")
    peer, files = f"127.0.0.1:{free_port()}", tmp_path / "pki/member-1"
    toml = f"""member = 1\ncluster.members.1.peer = '{peer}'\nclient.drain_ms = 0\n[client.tls]
        listen = ['127.0.0.1:{free_port()}']\nport_unification = {str(is_unified).lower()}
        certificate = '{files}.crt'\nprivate_key = '{files}.key'"""
    with ServerProcess(tmp_path, toml) as server:
        znoded, add = Znoded(server.address), ("members", "add", "--force", "--data-dir", server.data_dir)
        wait_until(lambda: znoded(*add, f"server.1={peer};{server.address}").status == 0)
        without_admin = Connection(server.address)
        without_admin.query_cluster_id()
        assert bool(probe_addresses(published_at_hosts(without_admin)).warnings()) != is_unified
        assert ("takes no TLS clients" in znoded.ok("status")) != is_unified
        znoded.ok(*add, f"server.1={peer};{server.admin_port}")
        assert f"{server.admin_port} of member 1 takes no" in znoded.ok("status")
        znoded.ok(*add, f"server.1={peer}")
        znoded.ok("set", "/zookeeper/config", f"server.1={peer}:1;127.0.0.1:{free_port()}", *add[-2:])
        found, _, mend = znoded.json("status")["warnings"][-1]["message"].partition(": znoded ")
        assert "of member 1 is closed" in found
        znoded.ok(*shlex.split(mend), *add[-2:])
        assert "addresses:" not in znoded.ok("status")
