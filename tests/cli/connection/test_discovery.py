"""How a command finds its cluster, tells it from another, and goes on when a member fails."""

import json
import shutil
import urllib.request
from contextlib import closing, nullcontext
from functools import partial

import click
import pytest

from tests.cli.connection.tap import Tap
from tests.cli.running import Znoded, connected, line_with
from tests.support.cluster_processes import CellProcesses
from tests.support.pki import Pki
from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_until
from znoded.admin.responses.clients import LOAD
from znoded.admin.responses.cluster import ALARMS, CLEAR_ALARMS
from znoded.admin.responses.discovery import CLUSTER_ID, LISTENERS, WHOAMI
from znoded.admin.responses.endpoint import Endpoint
from znoded.cli.connection import admin_access, admin_listener, discovery, zk_client
from znoded.cli.connection.admin_client import AdminError, admin_client
from znoded.cli.connection.options import connection_of
from znoded.cli.connection.servers import Server
from znoded.cli.connection.zk_client import Connection, NamedBy
from znoded.common.addresses import Address
from znoded.testing import Cluster
from znoded.tree.reads import ROLES_PAGE_TENANTS

pytestmark = pytest.mark.tier("ci")


LOGIN = "--auth", "digest:ann:secret"


def server_with(tmp_path_factory, value):
    with ServerProcess(tmp_path_factory.mktemp(value), 'words.allow = ["ruok"]') as server:
        Znoded(server.address).ok("create", "/name", value)
        yield server


@pytest.fixture(scope="module")
def production(tmp_path_factory):
    yield from server_with(tmp_path_factory, "production")


@pytest.fixture(scope="module")
def trial(tmp_path_factory):
    yield from server_with(tmp_path_factory, "trial")


def test_two_clusters_of_equal_rank_are_refused_before_any_login(production, trial):
    cluster_id = Znoded(production.address).json("whoami")["cluster_id"]
    with Tap(trial.port) as port, Tap(trial.admin_port) as listener:
        for command, *options in (
            ("get", "--hosts", f"{production.address},{port.address}"),
            ("history", "--hosts", production.address, "--admin", listener.address),
            ("rm", "--hosts", production.address, "--admin", listener.address),
            ("history", "--admin", f"{production.admin_url},{listener.address}"),
            ("get", "--hosts", port.address, "--cluster-id", cluster_id),
            ("history", "--admin", listener.address, "--cluster-id", cluster_id),
            ("get", "--hosts", port.address, "--data-dir", production.data_dir),
            ("history", "--admin", listener.address, "--data-dir", production.data_dir),
        ):
            assert "different clusters" in Znoded().fails(command, "/name", *options, *LOGIN), options
    assert not any(sign in port.sent + listener.sent for sign in (b"secret", b"operator", b"Authorization"))
    assert Znoded(production.address).ok("get", "/name", "--cluster-id", cluster_id.upper()) == "production"


#: What the flags, the profile and the variables give, and the cluster that a command uses; `-` is an error.
#: `P` and `T` are the client ports of production and of the trial server, and `p` and `t` their admin listeners.
#: Nothing listens at `D` and `d`. The trial server has the default addresses.
CHOICES = """
.  .  .   trial
P  .  .   production
p  .  .   production
.  P  .   production
.  p  .   production
.  .  P   production
.  .  p   production
.  .  Pp  production
P  p  Pp  production
p  Pp P   production
P  .  T   production
p  .  t   production
P  .  d   production
.  .  Pd  production
P  D  .   production
.  P  Dd  production
Pt .  .   -
.  Pt .   -
.  .  Pt  -
P  .  t   -
p  .  T   -
P  .  Tt  -
P  T  .   -
P  t  .   -
p  T  .   -
p  t  .   -
.  P  T   -
.  P  t   -
.  p  T   -
.  p  t   -
"""
#: The chosen cluster is down, and no other takes its place.
DOWN = ["D . t", "D t .", "d . T", "d T .", ". D t", ". d T", ". . d", ". . D"]


@pytest.fixture
def run_with(production, trial, tmp_path, monkeypatch):
    """Returns a function that runs a command with the addresses of a row of `CHOICES`."""
    monkeypatch.setattr(zk_client, "DEFAULT_HOSTS", trial.address)
    monkeypatch.setattr(admin_access, "DEFAULT_URL", trial.admin_url)
    down = f"127.0.0.1:{free_port()}"
    addresses = {"P": production.address, "p": production.admin_url, "T": trial.address, "t": trial.admin_url}

    def given(letters):
        return {"hosts" if each.isupper() else "admin": addresses.get(each, down) for each in letters.strip(".")}

    def run(row, *command):
        flags, profile, variables = map(given, row.split()[:3])
        if profile:
            flags["profile"] = tmp_path / "p.toml"
            flags["profile"].write_text("".join(f"{key} = '{value}'\n" for key, value in profile.items()))
        znoded = Znoded()
        znoded.environment |= {f"ZNODED_{key.upper()}": value for key, value in variables.items()}
        return znoded(*command, *(f"--{key}={value}" for key, value in flags.items()))

    return run


@pytest.mark.parametrize("row", CHOICES.strip().splitlines(), ids=lambda row: "_".join(row.split()[:3]))
def test_one_rule_chooses_the_cluster(run_with, row):
    expected = row.split()[3]
    for command in "get /name", "get /name --at now":  # at a client port, and at an admin listener
        done = run_with(row, *command.split())
        if expected == "-":
            assert (done.status, done.out, "different clusters" in done.err) == (1, "", True), done
        else:
            assert (done.status, done.out) == (0, expected), done


@pytest.mark.parametrize("row", DOWN, ids=lambda row: row.replace(" ", "_"))
def test_no_cluster_stands_in_for_one_that_is_down(run_with, row):
    for command in "get /name --timeout 0.5", "get /name --at now", "status":
        done = run_with(row, *command.split())
        assert (done.status, "trial" in done.out, "healthy" in done.out) == (1, False, False), done


def test_a_change_follows_the_same_rule(run_with, production, trial):
    def holders():
        return ["chosen" in Znoded(each.address).json("ls") for each in (production, trial)]

    for each in production, trial:
        Znoded(each.address).ok("create", "/chosen")
    conflict = run_with("P . t", "rm", "/chosen")
    assert ("--hosts and ZNODED_ADMIN must name one" in conflict.err, holders()) == (True, [True, True])
    assert (run_with(". . p", "rm", "/chosen").status, holders()) == (0, [False, True])
    assert "different clusters" in run_with(". . T", "alarms", "clear", "--data-dir", production.data_dir).err


def test_a_silent_variable_that_the_profile_overrides_is_named(run_with):
    assert "not using 127.0.0.1" in run_with(". P D", "get", "/name").err
    assert run_with(". P P", "get", "/name").err == run_with("P . D", "get", "/name").err == ""


def test_the_default_listener_must_be_of_the_default_host(production, trial, monkeypatch):
    monkeypatch.setattr(zk_client, "DEFAULT_HOSTS", trial.address)
    with Tap(production.admin_port) as listener:
        monkeypatch.setattr(admin_access, "DEFAULT_URL", listener.address)
        assert Znoded().ok("get", "/name", "--at", "now", *LOGIN) == "trial"
        assert b"Authorization" not in listener.sent
        assert Znoded().ok("get", "/name", "--at", "now", "--data-dir", production.data_dir) == "production"
        monkeypatch.setattr(zk_client, "DEFAULT_HOSTS", f"127.0.0.1:{free_port()}")
        assert Znoded().ok("get", "/name", "--at", "now") == "production"


def test_the_password_of_a_profile_stays_in_its_cluster(production, trial, tmp_path):
    (profile := tmp_path / "p.toml").write_text(f"hosts = '{production.address}'\nauth = 'digest:ann:secret'")
    trial_id = Znoded(trial.address).json("whoami")["cluster_id"]
    with Tap(trial.port) as port:
        command = "--profile", profile, "get", "/name", "--hosts", port.address
        assert "different clusters" in Znoded()(*command).err
        assert Znoded().ok(*command, "--cluster-id", trial_id) == "trial"
        assert b"secret" not in port.sent
        port.target = production.port
        assert (Znoded().ok(*command), b"secret" in port.sent) == ("production", True)
        profile.write_text(f"hosts = '127.0.0.1:{free_port()}'\nauth = 'digest:ann:unproven'")
        done = Znoded()(*command)
        assert (done.out, "not sending the login" in done.err, b"unproven" in port.sent) == ("production", True, False)


def test_the_password_of_the_variables_stays_in_their_cluster(production, trial):
    for hosts, target, is_sent in (
        (production.address, trial, False),
        (f"127.0.0.1:{free_port()}", trial, False),
        (production.address, production, True),
        ("", trial, True),
    ):
        znoded = Znoded(hosts)
        znoded.environment["ZNODED_AUTH"] = LOGIN[1]
        with Tap(target.port) as port, Tap(target.admin_port) as listener:
            znoded.ok("get", "/name", "--hosts", port.address)
            znoded("history", "/name", "--admin", listener.address)
        assert (b"secret" in port.sent, b"Authorization" in listener.sent) == (is_sent, is_sent), hosts


@pytest.mark.parametrize("waits", [False, True])
def test_an_address_that_changes_its_cluster_gets_no_login(production, trial, waits):
    with Tap(production.port) as port, Tap(production.admin_port) as listener:
        connection = Connection(f"{port.address},{production.address}", LOGIN[1], admin_urls=listener.address)
        assert connection.admin.url.endswith(listener.address)
        port.target, listener.target = trial.port, trial.admin_port
        listener.sent.clear()
        with pytest.raises(click.ClickException, match="different clusters"):
            connection.admin.json(LISTENERS)
        with connection.open(connection.addresses, waits=waits) as client:
            assert client.get("/name")[0] == b"production"
    assert (b"secret" in port.sent, b"Authorization" in listener.sent) == (False, False)


def test_only_a_waiting_command_follows_a_cluster_that_was_replaced_as_a_whole(production, trial, capsys):
    with Tap(production.port) as port:
        connection, writer = Connection(port.address), Connection(port.address)
        assert connection.query_cluster_id() == writer.query_cluster_id()
        port.target = trial.port
        with connection.open(waits=True) as client:
            assert client.get("/name")[0] == b"trial"
        assert "has replaced cluster" in capsys.readouterr().err
        with pytest.raises(click.ClickException, match="different clusters"), writer.open():
            pass


def test_the_login_of_a_profile_follows_only_the_profile_to_a_new_cluster(production, trial, tmp_path):
    with Tap(production.port) as own, Tap(production.port) as tunnel:
        (profile := tmp_path / "p.toml").write_text(f"hosts = '{own.address}'\nauth = 'digest:ann:secret'")
        connection = connection_of({"profile": str(profile), "hosts": tunnel.address})
        connection.query_cluster_id()
        tunnel.target = trial.port
        with pytest.raises(click.ClickException, match="different clusters"), connection.open(waits=True):
            pass
        assert b"secret" not in tunnel.sent
        own.target = free_port()
        with pytest.raises(click.ClickException, match="no longer show a cluster id"):
            connection.fresh_copy().query_cluster_id()
        own.target = trial.port
        with connection.open(waits=True) as client:
            assert client.get("/name")[0] == b"trial"


def test_hosts_that_are_down_are_not_called_healthy(trial):
    done = Znoded(f"127.0.0.1:{free_port()}", trial.admin_port)("status")
    assert (done.status, "no host answers" in done.err) == (1, True)


def test_a_listener_does_not_answer_for_hosts_that_are_down_unless_it_has_the_given_id(trial):
    znoded = Znoded(f"127.0.0.1:{free_port()}", trial.admin_port)
    assert "--cluster-id" in znoded.fails("history", "/name")
    with urllib.request.urlopen(f"{trial.admin_url}/cluster/id") as response:
        znoded.ok("history", "/name", "--cluster-id", json.load(response)["cluster_id"])


def test_a_move_checks_the_options_of_its_source(production, trial):
    move = "tenant", "move", "t", "--from", production.admin_url, "--to", trial.admin_url
    for options in ("--cluster-id", "0" * 32), ("--hosts", trial.address):
        assert "different clusters" in Znoded().fails(*move, *options)
    for each in production, trial:  # the variables may name either side
        assert "different clusters" not in Znoded(each.address, each.admin_port).fails(*move)


def test_a_long_wait_ends_when_the_server_hangs(start_server, monkeypatch):
    server = start_server("")
    monkeypatch.setattr(admin_listener, "TIMEOUT_S", 1)
    listener = admin_listener.Listener(server.admin_url, None, (), "--admin", 2)
    with closing(listener.connect(60)[0]) as connection:
        assert listener.read(listener.request(connection, "GET", "/load?interval_ms=800", None, 3600), "", LOAD.decode)
        server.pause()
        with pytest.raises(AdminError, match="timed out"):
            listener.request(connection, "GET", "/load", None, 3600)
    server.resume()


def test_zookeeper_is_another_cluster_unless_it_is_being_migrated():
    zookeeper = Server(is_zookeeper=True)
    others = Server("01"), Server("01", is_migrating=True), zookeeper, Server()
    assert [zookeeper.differs_from(each) for each in others] == [True, False, False, False]


def test_a_login_that_needs_tls_goes_only_to_a_listener_that_has_it_or_was_given():
    def judged(connection, url, option=""):
        found = connection._admin_access._factory.listener(url, option)
        connection.cluster.add(url, Server("01"))  # a known listener is not asked
        connection._admin_access._discovery._drawbacks(found, Server("01"))
        return found

    listener = partial(judged, Connection(auth=LOGIN[1], tls=True))
    assert not listener("http://zk1.example").authorization
    remote = partial(judged, connection_of({"auth": LOGIN[1], "admin_urls": "https://zk1.example"}))
    assert [bool(each("http://127.0.0.1").authorization) for each in (listener, remote)] == [True, False]
    assert listener("https://zk1.example").authorization
    assert listener("http://zk1.example", "--admin").authorization
    assert judged(Connection(auth=LOGIN[1]), "http://zk1.example").authorization
    assert not judged(Connection(auth="sasl:ann:secret"), "http://127.0.0.1").authorization


@pytest.mark.parametrize(("option", "pinned_id"), [("", ""), ("--admin", "01")])
def test_a_listener_without_an_id_is_used_only_if_the_user_names_it_and_no_id(option, pinned_id):
    def judge(option, pinned_id):
        connection = Connection(admin_urls="zk1.example", named_by=NamedBy.ADMIN, cluster_id=pinned_id)
        connection.cluster.add("http://zk1.example", Server())  # a known listener is not asked
        connection._admin_access._discovery._drawbacks(
            connection._admin_access._factory.listener("zk1.example", option), Server()
        )

    judge("--admin", "")
    with pytest.raises(AdminError, match="cannot be shown"):
        judge(option, pinned_id)


def test_a_client_port_without_an_id_is_used_only_if_the_user_names_it_and_no_id(monkeypatch):
    monkeypatch.setattr(discovery, "query_server", lambda *_: Server())
    named, listed = Address("zk1", 1), Address("zk2", 1)
    for address, pinned_id, is_refused in (named, "", False), (named, "01", True), (listed, "", True):
        cluster = discovery.Discovery([named], lambda: None, 1, pinned_id)
        cluster.add("zk1:1", Server("01", members=(Server(member=2),)))
        with pytest.raises(ConnectionRefusedError) if is_refused else nullcontext():
            cluster.verify(address, None, None)


def test_whoami_and_a_question_name_the_cluster(production):
    znoded, last = Znoded(production.address), f"t{ROLES_PAGE_TENANTS}"
    with Connection(production.address, token_dir=str(production.data_dir)).open() as client:
        for number in range(ROLES_PAGE_TENANTS):
            client.create(f"/zookeeper/tenants/t{number}", b'{"roles": {"admin": ["sasl:bob"]}}', makepath=True)
    grant = "tenant", "set", last, "--data-dir", production.data_dir, "--grant"
    znoded.ok(*grant, "reader", "ip:127.0.0.0/8")
    znoded.ok(*grant, "writer", "ip:127.0.0.1", "--prefix", f"/{last}/jobs")
    me = znoded.json("whoami", *LOGIN)
    assert (sorted(me["identities"]), me["superuser"]) == (["digest:ann", "ip:127.0.0.1"], False)
    assert me["roles"] == [{"role": "reader", "path": f"/{last}"}, {"role": "writer", "path": f"/{last}/jobs"}]
    assert me["admin"] == {"identities": ["digest:ann"], "operator": False, "url": production.admin_url}
    assert "role\tsuperuser" in znoded.ok("whoami", "--data-dir", production.data_dir)
    before = znoded.json("create", "/asked")["stat"]["czxid"] - 1
    assert f"cluster {me['cluster_id']} at {production.address}" in znoded("revert", "/asked", "--to", before).err


def test_a_backup_of_another_cluster_gets_a_warning(production, trial, tmp_path):
    Znoded(trial.address).ok("backup", tmp_path / "b", "--data-dir", trial.data_dir)
    errors = [
        Znoded(each.address)("revert", "/name", "-n", "--from-backup", tmp_path / "b").err
        for each in (production, trial)
    ]
    assert ["different clusters" in each for each in errors] == [True, False]


@pytest.mark.tier("servers")
def test_one_host_leads_to_the_other_members(tmp_path):
    with CellProcesses(tmp_path, lambda _number: "client.drain_ms = 0\n") as cell:
        leader = cell.leader()
        named, other = (each for each in cell if each is not leader)
        znoded = Znoded(named.address)
        wait_until(lambda: len(Connection(named.address).admin.json(LISTENERS)["members"]) == 2)
        znoded.ok("alarms", "clear", "--data-dir", other.data_dir)
        znoded.ok("create", "/a", "--data-dir", other.data_dir)
        with Tap(named.admin_port) as listener:
            listener.drop_after, flags = b" /alarms", {"admin_urls": listener.address}
            assert connection_of(flags).admin.json(ALARMS)["alarms"] == []
            with pytest.raises(AdminError, match="may have been made"):
                connection_of(flags).admin.json(CLEAR_ALARMS)
        admin = connection_of({"admin_urls": named.admin_url}).admin
        assert admin.url == named.admin_url
        with znoded.process("watch", "/a", "--timeout", 4) as watch, connected(leader.address) as client:
            line_with(watch, "exists /a")
            named.pause()
            client.set("/a", b"later")
            assert admin.json(Endpoint("GET", "/znode?path=/a"))["stat"]["version"] == 1
            assert "later" in Znoded(cell.addresses, named.admin_port).ok("history", "/a")
            line_with(watch, "later")
        named.kill()
        assert "operator token" in Znoded(cell.addresses).fails("alarms", "clear", "--data-dir", named.data_dir)


def test_both_ports_follow_renewed_certificates(tmp_path, tmp_path_factory):
    def renew(name):
        pki = Pki(tmp_path_factory.mktemp(name), f"{name}-ca")
        shutil.copy(pki.ca, tmp_path / "ca")
        shutil.copy(pki.issue(name).pem, tmp_path / "own")

    def identities():
        try:
            with connection.open():
                return connection.admin.json(WHOAMI)["identities"]
        except click.ClickException:
            return None

    renew("old")
    address, files = f"127.0.0.1:{free_port()}", f"client_ca = '{tmp_path}/ca', certificate = '{tmp_path}/own'"
    connection = Connection(address, tls_ca=f"{tmp_path}/ca", tls_cert=f"{tmp_path}/own")
    server = ServerProcess(tmp_path, f"client.tls = {{ listen = ['{address}'], {files} }}\nadmin.tls = {{ {files} }}")
    server.launch()
    try:
        wait_until(lambda: identities() == ["x509:CN=old"])
        renew("new")
        wait_until(lambda: identities() == ["x509:CN=new"])
    finally:
        server.kill()


@pytest.mark.tier("servers")
def test_a_member_that_is_cut_off_leads_to_the_others():
    with Cluster() as cluster:
        alone = next(each for each in cluster if each is not cluster.leader())
        cluster.partition(alone)
        wait_until(lambda: not admin_client(alone.admin_url, None, None).json(CLUSTER_ID)["has_leader"])
        Znoded(alone.hosts).ok("create", "/a", "value", "--timeout", 60)
        assert "value" in Znoded(cluster.hosts, alone.admin_port).ok("history", "/a")


SERVING, OTHER, LEADERLESS = Server("01"), Server("02"), Server("02", has_leader=False)


@pytest.mark.parametrize(
    ("servers", "host_count", "kept"),
    [
        ([SERVING, LEADERLESS], 3, 1),
        ([SERVING, LEADERLESS], 2, 2),
        ([SERVING, LEADERLESS, LEADERLESS], 3, 3),
        ([SERVING, SERVING, OTHER], 3, 3),
        ([OTHER, LEADERLESS], 3, 2),
    ],
)
def test_only_a_leaderless_minority_of_another_cluster_is_passed_over(servers, host_count, kept):
    assert list(discovery.without_remnants(dict(enumerate(servers)), host_count).values()) == servers[:kept]
