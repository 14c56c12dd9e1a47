"""`znoded revert` on server processes: with backups, a proxy, TLS and a shell."""

import json
import re
import tempfile
from urllib.request import urlopen

import pytest

from tests.cli.history.reverting import before, create_all, get, now, printed, state
from tests.cli.running import Znoded, connected
from tests.cli.znodes.tree_commands import ANN, ONLY_ANN
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_until
from znoded.cli.output import time_text
from znoded.cli.subtree.writer import Writer
from znoded.testing.certificates import make_certificates


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with ServerProcess(tmp_path_factory.mktemp("revert"), "client.drain_ms = 0") as process:
        yield process


@pytest.fixture(scope="module")
def forgetful(tmp_path_factory):
    """Another cluster, with a short history and no word but `srvr`."""
    toml = "client.drain_ms = 0\nhistory.bytes = 1048576\nlog.checkpoint_interval_ms = 10\nwords.allow = []"
    with ServerProcess(tmp_path_factory.mktemp("forgetful"), toml) as process:
        yield process


@pytest.fixture(scope="module")
def session(server):
    with connected(server.address, auth_data=[("digest", "ann:pw"), ("digest", "bob:pw")]) as client:
        yield client


@pytest.fixture(autouse=True)
def temporary_files(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))


@pytest.fixture
def znoded(server, client):
    return Znoded(server.address + client.chroot, server.admin_port)


@pytest.mark.tier("test", page="operate/incidents.md")
def test_it_shows_and_makes_every_kind_of_change_and_can_be_undone(znoded, client):
    for path, value in ("/a", b""), ("/a/null", None), ("/a/binary", b"\xff\0"), ("/a/b", b"1"), ("/a-b", b"other"):
        client.create(path, value)
    client.create("/a/b/secret\u202e", b"\x1b[2J", acl=ONLY_ANN)
    then, was = now(client), state(client, "/a")
    client.set("/a/null", b"")
    client.set_acls("/a/binary", ONLY_ANN)
    client.delete("/a/b", recursive=True)
    client.create("/a/new/child", makepath=True)
    client.set("/a-b", b"later")
    changed, fired = state(client), []
    client.exists("/a/b", watch=fired.append)

    command = "revert", "/a", "--to", then, "--widen-acls", "--show-values", *ANN
    rows = [line.split("\t") for line in znoded.ok(*command, "--dry-run").splitlines()]
    assert [row[:2] for row in rows[:-1]] == [
        *(["delete", "/a/new"], ["delete", "/a/new/child"], ["create", "/a/b"], ["create", "/a/b/secret\u202e"]),
        *(["value", "/a/null"], ["acl", "/a/binary"]),
    ]
    assert (rows[3][2], rows[4][2]) == ("\\x1b[2J", "(empty) -> (null)")
    assert znoded.json(*command, "-n")["value"] == [{"path": "/a/null", "from": {"value": ""}, "to": {"value": None}}]
    assert znoded(*command, stdin=b"n\n").status == 1
    assert state(client) == changed

    done = znoded(*command, "--yes")
    assert (done.status, state(client, "/a"), client.get("/a-b")[0]) == (0, was, b"later")
    wait_until(lambda: fired)
    assert znoded.ok(*command).startswith("nothing to do")
    znoded.ok(*printed(done.err), "--yes", *ANN)
    assert state(client) == changed


@pytest.mark.tier("servers")
def test_rm_prints_a_command_that_needs_no_environment(server, client):
    root = "/it's $(a) \u202e b"
    create_all(client, [root, f"{root}/w", *(f"{root}/w/{number}" for number in range(1010)), f"{root}/w-x"])
    client.create(f"{root}/w/5/deep", acl=ONLY_ANN)
    bare, hosts = Znoded(), ("--hosts", server.address + client.chroot)
    was = bare.ok("dump", root, *hosts, *ANN)
    past = "--admin", f"127.0.0.1:{server.admin_port}", "--at", "now"
    assert bare("rm", "-rn", root, *hosts, *ANN).err == ""
    assert "/w/5/deep cannot be read" in bare("rm", "-rn", root, *hosts).err
    done = bare("rm", "-r", root, *hosts, *ANN)
    assert "ZNODED_AUTH" in done.err
    assert "pw" not in done.err
    assert client.exists(root) is None
    bare.ok(*printed(done.err), "--yes", *ANN)
    assert bare.ok("dump", root, *hosts, *past, *ANN) == was


@pytest.mark.tier("servers")
@pytest.mark.parametrize("words", ["envi", "srvr"])
def test_what_is_too_large_for_a_proxy_is_undone_at_a_member(start_server, tmp_path, words):
    feed = f"127.0.0.1:{free_port()}"
    member = start_server(f'client.drain_ms = 0\nproxy.listen = "{feed}"')
    toml = f'history.bytes = "1MiB"\nwords.allow = ["{words}"]'
    with ProxyProcess(tmp_path / "proxy", [feed], toml) as proxy, connected(proxy.address) as client:
        for path in "/small", *(f"/a/{number}" for number in range(15)):
            client.create(path, bytes(100_000), makepath=True)
        znoded = Znoded(proxy.address, proxy.admin_port)
        assert znoded("rm", "-r", "/small").err.startswith("the subtree is whole")
        was, message = state(client), znoded("rm", "-r", "/a").err
        assert ("this proxy's history is too small" in message, "cannot be undone" in message) == (True, False)
        Znoded(proxy.address, member.admin_port).ok(*printed(message), "-y")
        assert state(client) == was

        client.create("/small", b"kept")
        with before(Writer, "run", lambda: [client.set("/a", bytes(100_000)) for _ in range(25)]):
            _, dropped, message = znoded("rm", "-r", "/small").err.partition("this proxy's history no longer has")
        assert dropped
        Znoded(proxy.address, member.admin_port).ok(*printed(message), "-y")
        assert client.get("/small")[0] == b"kept"


def test_from_a_backup(server, znoded, client, tmp_path):
    client.create("/a", None)
    client.create("/a/secret", b"\xff", acl=ONLY_ANN)
    client.create("/a/secret/child")
    was, archive = state(client), tmp_path / "one.backup"
    Znoded("", server.admin_port).ok("backup", archive, "--data-dir", server.data_dir)
    with urlopen(f"http://127.0.0.1:{server.admin_port}/backup", b"", timeout=60) as response:
        directory = json.load(response)["path"]
    client.create("/a/item-", sequence=True)
    (tmp_path / "cut.backup").write_bytes(archive.read_bytes()[:-40])
    for name in "cut.backup", "absent":
        assert "nothing was changed" in znoded.fails("revert", "/a", "--from-backup", tmp_path / name, "-y")
    for place in archive, directory:
        client.delete("/a", recursive=True)
        znoded.ok("revert", "/a", "--from-backup", place, "-y", *ANN)
        assert state(client) == was
    assert client.create("/a/item-", sequence=True) == "/a/item-0000000002"


@pytest.mark.tier("servers")
def test_a_tenant_over_tls_and_a_worker(tmp_path):
    files, port = make_certificates(tmp_path), free_port()
    tls = f'certificate = "{files.server_certificate}", private_key = "{files.server_key}"'
    tls += f', client_ca = "{files.ca_certificate}"'
    toml = (
        f'client.workers = 1\nclient.drain_ms = 0\nclient.tls = {{listen = ["tcp:{port}:interface=127.0.0.1"], {tls}}}'
    )
    (tmp_path / "server").mkdir()
    toml += f'\nadmin.tls = {{{tls}, client_auth = "want", port_unification = true}}'
    with ServerProcess(tmp_path / "server", toml) as server:
        znoded, ann = Znoded(), f"digest:{ONLY_ANN[0].id.id}"
        login = "--tls-ca", files.ca_certificate, "--tls-cert", files.client_certificate, "--tls-key", files.client_key
        hosts = "--hosts", f"localhost:{port}", *login
        znoded.ok("tenant", "set", "t", "--grant", "writer", ann, *hosts, "--data-dir", server.data_dir)
        znoded.ok("create", "-p", "/t/a/b", "kept", *hosts, *ANN)
        command = printed(znoded("rm", "-r", "/t/a", *hosts, *ANN).err)
        assert "permission denied" in znoded.fails(*command, "-y")
        znoded.ok(*command, "-y", *ANN)
        assert znoded.ok("get", "/t/a/b", *hosts, *ANN) == "kept"


@pytest.mark.tier("servers")
def test_a_plan_and_at_show_the_time_and_the_revision_that_they_took(znoded, client):
    client.create("/a")
    then, changed = now(client), client.set("/a", b"new")
    assert f"revision {then} (the state until {time_text(changed.mtime)}" in znoded.ok(
        "revert", "/a", "--to", then, "-n"
    )
    assert znoded.json("revert", "/a", "--to", then, "-n")["time_ms"] == changed.mtime
    assert re.fullmatch(r"at revision \d+ \(\S+Z.*, 0s ago\)\n", znoded("get", "/a", "--at", "now").err)
    with znoded.process("revert", "/a", "--to", f"@{changed.mtime / 1000}", "-n", TZ="EAST-2") as process:
        assert re.search(rf"\({time_text(changed.mtime)} = \S+\+02:00 local time, \w+ ago\)", process.stdout.read())


@pytest.mark.tier("servers")
def test_deleted_only_from_a_backup_when_the_history_does_not_reach(forgetful, tmp_path):
    znoded, archive = Znoded(forgetful.address, forgetful.admin_port), tmp_path / "one.backup"
    with connected(forgetful.address) as client:
        create_all(client, ["/only", "/only/gone"])
        then, command = now(client), ("revert", "/only", "--deleted-only", "-y")
        znoded.ok("backup", archive, "--data-dir", forgetful.data_dir)
        client.delete("/only/gone")
        client.create("/only/new")
        large = bytes(300_000)
        wait_until(lambda: client.set("/only", large) and get(forgetful, "/znode/revision")["oldest_revision"] > then)
        assert "--from-backup" in znoded.fails(*command, "--to", then)
        znoded.ok(*command, "--from-backup", archive)
        assert [client.get(f"/only{name}")[0] for name in ("", "/gone", "/new")] == [large, b"kept", b""]
