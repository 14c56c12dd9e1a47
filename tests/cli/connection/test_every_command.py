"""Each remote command of the command tree, at a secured cluster whose first member is dead, beside a second cluster."""

import json
import re
import shlex
import sys
from contextlib import ExitStack
from types import SimpleNamespace

import click
import pytest

from tests.cli.connection.tap import Tap
from tests.cli.running import Znoded
from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_until
from znoded import command_dispatch
from znoded.cli.connection import admin_access, zk_client
from znoded.cli.connection.options import connection_of

pytestmark = pytest.mark.tier("servers")


#: They work on this machine's files and processes. `pre-stop` and `migrate run` talk only to its own member.
LOCAL = {"alarms compare", "certs", "check-config", "import", "init", "migrate run", "pre-stop", "proxy", "recover",
         "restore", "serve"}  # fmt: skip
#: The playbook's steps have no connection options: a cluster's directory names the servers. See tests/systems/ansible.
PLAYBOOK_STEPS = {"rollout begin", "rollout pack", "rollout plan", "rollout step"}
#: The output of `lock` is its command's.
WITHOUT_JSON = {"lock"}
NO_MIGRATION = "(?i)migrat|phase"
#: The arguments, a pattern that only the named cluster's answer has, and the exit status.
ROWS = {
    "acl": ("{root}", "world:anyone", 0),
    "alarms clear": ("", "cleared", 0),
    "alarms list": ("", "alarms", 0),
    "apply": ("{root} - --dry-run", "{root}/child", 0),
    "backup": ("{tmp}/backup", "{id}", 0),
    "cp": ("{root}/child {root}/copy", '"created": 1', 0),
    "create": ("{root}/new", "{root}/new", 0),
    "drill": ("--probe --count 1 --listen 127.0.0.1:0 --path {root}", '"ok": true', 0),
    "du": ("{root}", "{root}/child", 0),
    "dump": ("{root} --at now", "production", 0),
    "edit": ("{root}/child", '"data_length": 10', 0),
    "expire-session": ("{session}", "{session}", 0),
    "export": ("--live --abort", NO_MIGRATION, 1),
    "find": ("{root} --value production", "{root}/child", 0),
    "get": ("{root}/child", "production", 0),
    "history": ("{root}/child", "production", 0),
    "load": ("{root}/loaded", '"created": 1', 0),
    "lock": ("{root}/lock sh -- -c 'exit 7'", "", 7),
    "locks": ("{root}", "{session}", 0),
    "ls": ("{root}", "child", 0),
    "members": ("", "localhost", 1),
    "members add": ("server.4=localhost:{port}:observer", "server.4", 0),
    "members remove": ("9", "member 9", 1),
    "members replace": ("9", "member 9", 1),
    "migrate cutover": ("", NO_MIGRATION, 1),
    "migrate finish": ("", NO_MIGRATION, 1),
    "migrate follow": ("", NO_MIGRATION, 1),
    "migrate retreat": ("", NO_MIGRATION, 1),
    "migrate status": ("", '"phase": "none"', 0),
    "migrate verify": ("", NO_MIGRATION, 1),
    "mv": ("{root}/child {root}/moved", '"deleted": 1', 0),
    "rebalance": ("--dry-run", "member 1 is not connected", 0),
    "revert": ("{root} --to {revision} --yes", "{root}/child", 0),
    "rm": ("--recursive {root}", "znoded revert {root} --to", 0),
    "sessions": ("{session}", '"address": "127.0.0.1:', 0),
    "set": ("{root} new", '"version": 1', 0),
    "stat": ("{root}", '"num_children": 2', 0),
    "status": ("", '"failures_tolerated": 0', 1),
    "tenant forget": ("{root}", "has not moved away from https://localhost", 1),
    "tenant list": ("", "{name}", 0),
    "tenant move": ("{root} --abort", "no_move", 0),
    "tenant remove": ("{root}", "removed", 0),
    "tenant set": ("{root} --max-watches 5", '"max_znodes": 77', 0),
    "tenant show": ("{root}", '"max_znodes": 77', 0),
    "top": ("--interval 0.1", "member 1", 0),
    "transfer-leader": ("2", '"leader": 2', 0),
    "tree": ("{root}", "child", 0),
    "watch": ("{root}/child --count 1", "production", 0),
    "whoami": ("", "(?s){id}.*x509:CN=admin.*https://localhost", 0),
}


def leaves(group, above=()):
    context = click.Context(group)
    for name in group.list_commands(context):
        each = group.get_command(context, name)
        if not isinstance(each, click.Group) or each.invoke_without_command:
            yield " ".join((*above, name))
        if isinstance(each, click.Group):
            yield from leaves(each, (*above, name))


REMOTE = sorted(set(leaves(command_dispatch._znoded)) - LOCAL - PLAYBOOK_STEPS)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """The certificates have only the name, the listeners only the address, and the server lines no client port."""
    top = tmp_path_factory.mktemp("secured")
    Znoded().ok("certs", top / "pki", "--hosts", "localhost")
    own = f"certificate = '{top}/pki/member-1.crt', private_key = '{top}/pki/member-1.key'"
    files = f"client_ca = '{top}/pki/ca.crt', {own}"
    ports = {number: free_port() for number in (1, 2, 3)}
    peers = ", ".join(f"{number}.peer = 'localhost:{free_port()}'" for number in ports)
    hosts = ",".join(f"localhost:{port}" for port in ports.values())
    profile = top / "production.toml"
    profile.write_text(
        f"hosts = '{hosts}'\ntls_ca = 'pki/ca.crt'\ntls_cert = 'pki/admin.crt'\ntls_key = 'pki/admin.key'"
    )
    with ExitStack() as held:
        members = []
        for number, port in ports.items():
            toml = f"""member = {number}\ncluster.members = {{ {peers} }}\nclient.drain_ms = 0
                client.tls = {{ listen = ['127.0.0.1:{port}'], {files} }}\nadmin.tls = {{ {files} }}
                cluster.tls = {{ ca = '{top}/pki/ca.crt', {own} }}
                auth = {{ require = ['x509'], superusers = ['x509:CN=admin'] }}"""
            members.append(ServerProcess(tmp_path_factory.mktemp("member"), toml))
            members[-1].launch()
            held.callback(members[-1].kill)
        wait_until(lambda: Znoded()("status", "--profile", profile).status == 0)
        wait_until(lambda: Znoded()("tenant", "set", "first", "--profile", profile).status == 0)
        members[0].kill()
        wait_until(lambda: Znoded()("transfer-leader", 2, "--profile", profile).status == 0)
        flags = (
            f"--hosts {hosts} --tls-ca {top}/pki/ca.crt --tls-cert {top}/pki/admin.crt --tls-key {top}/pki/admin.key"
        )
        yield SimpleNamespace(profile=str(profile), flags=flags.split(), port=free_port())


@pytest.fixture(scope="module")
def second(tmp_path_factory):
    with ServerProcess(tmp_path_factory.mktemp("second")) as server:
        yield server


def test_the_table_has_each_remote_command():
    assert sorted(ROWS) == REMOTE


@pytest.mark.parametrize("name", REMOTE)
@pytest.mark.parametrize("way", ["profile", "variables", "flags"])
def test_a_command_talks_to_the_named_cluster_alone(cluster, second, way, name, tmp_path, monkeypatch):
    """The second cluster is at the default addresses and, for the last way, in the variable that a flag replaces."""
    if name == "lock" and sys.platform != "linux":
        pytest.skip("znoded lock needs Linux")
    connection, tenant = connection_of({"profile": cluster.profile}), f"{way}-{name.replace(' ', '-')}"
    with connection.open() as client, Tap(second.port) as port, Tap(second.admin_port) as listener:
        monkeypatch.setenv("VISUAL", "true")
        monkeypatch.setattr(zk_client, "DEFAULT_HOSTS", port.address)
        monkeypatch.setattr(admin_access, "DEFAULT_URL", listener.address)
        client.create(f"/zookeeper/tenants/{tenant}", b'{"max_znodes": 77}')
        client.Lock(f"/{tenant}/held").acquire()
        values = {"name": tenant, "root": f"/{tenant}", "revision": client.last_zxid, "port": cluster.port}
        values |= {"id": connection.cluster.cluster_id, "session": hex(client.client_id[0]), "tmp": tmp_path}
        client.create(f"/{tenant}/child", b"production")
        znoded, options = Znoded(), [] if name in WITHOUT_JSON else ["--json"]
        if way == "profile":
            znoded.environment["ZNODED_PROFILE"] = cluster.profile
        elif way == "variables":
            pairs = zip(cluster.flags[::2], cluster.flags[1::2], strict=True)
            znoded.environment |= {f"ZNODED_{flag[2:].upper().replace('-', '_')}": value for flag, value in pairs}
        else:
            znoded.environment["ZNODED_HOSTS"] = port.address
            options += ["--auth", "digest:ann:secret", *cluster.flags]
        arguments, pattern, expected = ROWS[name]
        words = [*name.split(), *options, *shlex.split(arguments.format_map(values))]
        if name in ("drill", "lock", "watch"):  # the listener of `drill` ends only with its process
            with znoded.process(*words) as process:
                out = process.stdout.readline()
                client.set(f"/{tenant}/child", b"")
                status, err = process.wait(), process.stderr.read()
        else:
            dump = {"format": "znoded-dump", "version": 1, "root": "/a", "znodes": [{"path": "/a"}]}
            done = znoded(*words, stdin=json.dumps(dump).encode())
            status, out, err = done.status, done.out, done.err
    assert (status, bool(re.search(pattern.format_map(values), out + err))) == (expected, True), out + err
    if out or not status:
        json.loads(out)
    assert not port.sent + listener.sent
    if name == "members add":
        wait_until(lambda: Znoded()("members", "remove", 4, "--profile", cluster.profile).status == 0)


@pytest.mark.parametrize("name", REMOTE)
@pytest.mark.parametrize("variable", ["ZNODED_HOSTS", "ZNODED_ADMIN"])
def test_a_command_refuses_a_variable_that_names_another_cluster(cluster, second, variable, name, tmp_path):
    if name == "lock" and sys.platform != "linux":
        pytest.skip("znoded lock needs Linux")
    values = {"root": "/t", "revision": 1, "port": cluster.port, "session": "0x1", "tmp": tmp_path}
    words = [*name.split(), "--profile", cluster.profile, *shlex.split(ROWS[name][0].format_map(values))]
    dump = {"format": "znoded-dump", "version": 1, "root": "/a", "znodes": [{"path": "/a"}]}
    with Tap(second.port if variable == "ZNODED_HOSTS" else second.admin_port) as tap:
        znoded = Znoded()
        znoded.environment |= {variable: tap.address, "ZNODED_AUTH": "digest:ann:secret"}
        if name in ("drill", "lock"):
            with znoded.process(*words) as process:
                status, err = process.wait(), process.stdout.read() + process.stderr.read()
        else:
            status, _, err = znoded(*words, stdin=json.dumps(dump).encode())
    assert (status > 0, "different clusters" in err) == (True, True), err
    assert not any(sign in tap.sent for sign in (b"secret", b"Authorization"))
