"""A follower shows the whole cluster and its warnings, with members that are listed by `peer` only and use TLS."""

import json
import re
from contextlib import ExitStack

import pytest

from tests.cli.running import Znoded, connected
from tests.support.cluster_processes import CellProcesses
from tests.support.pki import Pki
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_until
from znoded.admin.responses.cluster import CLUSTER
from znoded.admin.routes.client_addresses import MAX_SESSIONS
from znoded.cli.connection.admin_client import admin_client
from znoded.status.survey_messages import ANSWER_BYTES, MAX_QUERY_BYTES

pytestmark = pytest.mark.tier("servers")


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    """The leader, two followers, and a proxy of the leader whose certificate is near its end."""
    directory = tmp_path_factory.mktemp("cluster")
    pki = Pki(directory)

    def tls(name, days):
        pem = pki.issue(name, days).pem
        return f'[cluster.tls]\nca = "{pki.ca}"\ncertificate = "{pem}"\nprivate_key = "{pem}"\n'

    cluster = CellProcesses(directory, lambda number: tls(f"member-{number}", 100))
    for file in (member.directory / "member.toml" for member in cluster):
        file.write_text(re.sub(r"(?m)^client = .*\n", "", file.read_text()))
    with cluster:
        leader = cluster.leader()
        toml = f'{tls("edge", 1)}[proxy]\nname = "edge"\n[client]\nworkers = 1\ndrain_ms = 0\n'
        with ProxyProcess(directory / "proxy", [cluster.peer_addresses[list(cluster).index(leader)]], toml) as proxy:
            yield leader, *(each for each in cluster if each is not leader), proxy


@pytest.fixture
def znoded(servers):
    znoded = Znoded(admin_port=servers[1].admin_port)
    wait_until(lambda: znoded("status").status == 0)
    return znoded


def messages(znoded, kind):
    return [each["message"] for each in json.loads(znoded("status", "--json").out)["warnings"] if each["kind"] == kind]


def test_lag_addresses_and_metrics_of_every_member(servers, znoded):
    members = znoded.json("status")["members"]
    assert {each["client"] for each in members} == {each.address for each in servers[:3]}
    assert None not in [each[key] for each in members for key in ("revision", "connections", "znoded_version")]
    listed = znoded.json("members")["members"]
    assert {each["admin_url"] for each in listed} == {each.admin_url for each in servers[:3]}
    assert None not in [each["lag_entries"] for each in listed]
    assert servers[2].address in znoded.ok("members")


def test_the_address_of_every_client(servers, znoded):
    with ExitStack() as stack:
        clients = [stack.enter_context(connected(each.address)) for each in (*servers, *[servers[3]] * 3)]
        expected = {"{}:{}".format(*each._connection._socket.getsockname()) for each in clients}
        for cli in znoded, Znoded(admin_port=servers[3].admin_port):
            assert {each["address"] for each in cli.json("sessions")} == expected


def test_a_page_of_sessions_fits_into_one_survey():
    longest = f"[{':'.join(['ffff'] * 8)}]:65535"
    assert len(json.dumps(bytes(8 * MAX_SESSIONS).hex())) <= MAX_QUERY_BYTES
    assert len(json.dumps(dict.fromkeys(range(MAX_SESSIONS), longest))) <= ANSWER_BYTES


def test_a_certificate_of_a_proxy_gets_a_warning(servers, znoded):
    (message,) = messages(znoded, "certificate")
    assert re.fullmatch(r"a certificate of proxy edge \(peer\) expires in 23h, at .* UTC; renew it", message)
    assert znoded.ok("status").startswith("healthy, with ")
    assert {"kind": "certificate", "message": message} in admin_client(servers[1].admin_url, None, None).json(CLUSTER)[
        "warnings"
    ]
    assert messages(Znoded(servers[3].address), "certificate") == [message.replace("proxy edge", servers[3].address)]


def test_a_hung_member_is_named(servers, znoded):
    with connected(servers[2].address):
        servers[2].pause()
        try:
            status, sessions = znoded("status"), znoded("sessions")
        finally:
            servers[2].resume()
    assert re.search("did not answer in time|not connected", status.out)
    assert (sessions.status, "addresses may be missing: member" in sessions.err) == (0, True)


def test_failing_backups_get_a_warning_until_one_succeeds(tmp_path):
    store = tmp_path / "store"
    store.write_text("not a directory")
    with ServerProcess(tmp_path, f'[backup]\ndestination = "{store}"\ninterval_ms = 1000\n') as server:
        by_admin, by_hosts = Znoded(admin_port=server.admin_port), Znoded(server.address)
        wait_until(lambda: messages(by_admin, "backup"))
        by_admin.ok("backup", tmp_path / "by-hand", "--data-dir", server.data_dir)
        for znoded in by_admin, by_hosts:
            assert re.match(r"(?s)healthy, with .*\nbackup: the scheduled backup has failed", znoded.ok("status"))
        store.unlink()
        store.mkdir(exist_ok=True)
        wait_until(lambda: not messages(by_admin, "backup"))
