"""`znoded revert`, and the command that `rm -r` prints."""

import json
import os
import re
import tempfile
from contextlib import ExitStack
from http.client import HTTPConnection
from unittest.mock import patch
from urllib.error import HTTPError

import pytest
from kazoo.exceptions import ConnectionLoss
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.security import make_acl, make_digest_acl

from tests.cli.history.reverting import backup_of, before, create_all, get, now, printed, state
from tests.cli.running import Znoded, connected
from tests.cli.scene import multi
from tests.cli.znodes.tree_commands import ANN, ONLY_ANN
from znoded.cli.connection.admin_client import AdminClient, AdminError
from znoded.cli.connection.servers import Server
from znoded.cli.history import deletions, revert
from znoded.cli.subtree import history_limit, writer
from znoded.cli.subtree.writer import Writer
from znoded.jute.ops import Op
from znoded.jute.records import CreateRequest, CreateTtlRequest
from znoded.tree.acl import OPEN_ACL

READ_ONLY = [make_acl("world", "anyone", read=True)]
ONLY_BOB = [make_digest_acl("bob", "pw", all=True)]


@pytest.fixture
def server(memory_server):
    return memory_server


@pytest.fixture
def forgetful(memory_network):
    """Another cluster, with a short history and no word but `srvr`."""
    return memory_network.start(**{"history.bytes": 1 << 20, "words.allow": []})


@pytest.fixture
def session(server):
    with connected(server.address, auth_data=[("digest", "ann:pw"), ("digest", "bob:pw")]) as client:
        yield client


@pytest.fixture(autouse=True)
def temporary_files(memory_network, tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))


@pytest.fixture
def znoded(server, client):
    return Znoded(server.address + client.chroot, server.admin_port)


def test_it_asks_and_notices_a_change_before_the_answer(znoded, client):
    create_all(client, ["/a", *(f"/a/{number}" for number in range(30))])
    then = now(client)
    znoded.ok("rm", "-r", "/a")

    def answered(text, meanwhile=lambda: None):
        with before(revert, "_ask", meanwhile):
            return znoded("revert", "/a", "--to", then, stdin=text, terminal=True)

    assert "no answer; nothing was changed; --yes" in answered(b"").err
    assert answered(b"\xff\n").err.endswith("\nnothing was changed\n")
    refused = answered(b"\n")
    assert (refused.status, len(refused.out.splitlines()), client.exists("/a")) == (1, 14, None)
    assert "/a was changed by another client meanwhile; nothing" in answered(b"y\n", lambda: client.create("/a")).err
    assert client.get_children("/a") == []
    assert (answered(b"y\n").status, len(client.get_children("/a"))) == (0, 30)


def test_it_goes_on_without_the_admin_listener_after_the_question(znoded, client):
    create_all(client, ["/a", "/a/kept", "/a/gone"])
    then, was = now(client), state(client)
    client.delete("/a/gone")

    def answered(meanwhile):
        with ExitStack() as down:
            refused = patch.object(HTTPConnection, "connect", side_effect=ConnectionRefusedError)
            with before(revert, "_ask", lambda: (meanwhile(), down.enter_context(refused))):
                return znoded("revert", "/a", "--to", then, stdin=b"y\n")

    assert "/a/kept was changed by another client" in answered(lambda: client.set("/a/kept", b"theirs")).err
    assert (answered(lambda: None).status, state(client)) == (0, was)


def test_the_loss_of_the_member_of_the_operator_token_names_the_way_out(server, znoded, client):
    then = now(client)
    client.create("/a")

    for owner, name, error, message in (
        (revert, "_ask", KazooTimeoutError, "nothing was changed"),
        (Writer, "_write", ConnectionLoss, "may have been applied"),
    ):
        with patch.object(owner, name, side_effect=error):
            done = znoded("revert", "/a", "--to", then, "--data-dir", server.data_dir, stdin=b"y\n")
        assert f"{message}; if this member stays down, repeat the command on another" in done.err
        assert ("may have been applied" in done.err) == (owner is Writer)


def test_a_partly_denied_rm_is_undone_by_the_same_identity(znoded, client):
    create_all(client, ["/a", "/a/open"])
    client.create("/a/secret", acl=ONLY_ANN)
    client.create("/a/secret/child")
    was, done = state(client), znoded("rm", "-r", "/a")
    assert (done.status, client.get_children("/a")) == (1, ["secret"])
    client.create("/a/later")
    client.create("/a/later/secret", acl=ONLY_ANN)
    left = znoded.json(*printed(done.err), "-y")["leave"]
    assert {each["path"] for each in left} == {"/a/secret"}
    left = znoded.json(*printed(done.err)[:4], "--skip-denied", "-y")["leave"]
    assert {each["path"] for each in left} == {"/a/secret", "/a/later", "/a/later/secret"}
    client.delete("/a/later", recursive=True)
    assert state(client) == was


def test_missing_parents_come_back_and_a_later_subtree_goes(znoded, client):
    empty = now(client)
    client.create("/a", b"top", acl=ONLY_ANN)
    create_all(client, ["/a/b", "/a/b/c", "/a/other"])
    then = now(client)
    client.delete("/a", recursive=True)
    done = znoded("revert", "/a/b/c", "--to", then, "-y", *ANN)
    assert state(client, "/a").keys() == {"/a", "/a/b", "/a/b/c"}
    assert state(client)["/a"] == (b"top", ONLY_ANN)
    assert printed(done.err)[1] == "/a"
    znoded.ok("revert", "/", "--to", empty, "-y", *ANN)
    assert client.get_children("/") == []
    assert "neither now nor" in znoded.ok("revert", "/a", "--to", empty)


def test_ephemerals_are_left_alone(znoded, client):
    create_all(client, ["/a", "/a/taken", "/a/taken/child"])
    client.create("/a/gone", ephemeral=True)
    client.create("/a/live", b"1", ephemeral=True)
    then = now(client)
    client.delete("/a/gone")
    client.set("/a/live", b"2")
    client.delete("/a/taken", recursive=True)
    for path in "/a/taken", "/a/lock/holder":
        client.create(path, ephemeral=True, makepath=True)
    client.create("/a/lock/extra")
    before = state(client)
    assert "/a/taken is ephemeral" in znoded.fails("revert", "/a", "--to", then, "-y")
    dump = b'{"format": "znoded-dump", "version": 1, "root": "/x", "znodes": [{"path": "/x", "value": "new"}]}'
    assert "/a/taken is ephemeral" in znoded("load", "/a/taken", "--overwrite", stdin=dump).err
    assert state(client) == before
    client.delete("/a/taken")
    left = znoded.json("revert", "/a", "--to", then, "-y")["leave"]
    assert [each["path"] for each in left] == ["/a/lock"]
    assert (client.get("/a/live")[0], client.get_children("/a/lock")) == (b"2", ["holder"])
    assert client.exists("/a/taken/child")
    assert not client.exists("/a/gone")


def test_containers_and_ttl_znodes_come_back_as_such(server, znoded, client):
    root = f"{client.chroot}/a".encode()
    container = Op.CREATE_CONTAINER, CreateRequest(root, b"", OPEN_ACL, 4)
    multi(client, (container, (Op.CREATE_TTL, CreateTtlRequest(root + b"/t", b"", OPEN_ACL, 5, 10**7))))
    znoded.ok(*printed(znoded("rm", "-r", "/a").err), "-y")
    assert get(server, f"/znode?path={root.decode()}")["container"]
    assert get(server, f"/znode?path={root.decode()}/t")["ttl_ms"] == 10**7


def test_a_login_restores_its_own_acl_without_the_admin_permission(server, znoded, client):
    own = [make_digest_acl("ann", "pw", read=True, create=True, delete=True)]
    client.create("/a", acl=own)
    client.create("/a/key", b"secret", acl=[make_digest_acl("ann", "pw", read=True)])
    was = state(client)
    client.create("/namesake", acl=[*own, make_digest_acl("ann", "other", write=True)])
    assert "ann:x:" in znoded.ok("acl", "/a", "--at", now(client), *ANN)
    znoded.ok(*printed(znoded("rm", "-r", "/a", *ANN).err), "-y", *ANN)
    assert "only the admin permission" in znoded.fails(*printed(znoded("rm", "-r", "/namesake", *ANN).err), "-y", *ANN)
    stored = znoded.json("dump", "/a/key", "--data-dir", server.data_dir)["znodes"][0]["acl"]
    assert (state(client), stored) == (was, [f"digest:{own[0].id.id}:r"])


def test_a_sequence_counter_is_above_that_of_every_incarnation(znoded, client):
    def use(count):
        return [client.create("/q/item-", sequence=True, makepath=True) for _ in range(count)]

    use(2)
    client.create("/q/at-1700000000")
    then = now(client)
    for count in 3, 20, 1:
        client.delete("/q", recursive=True)
        use(count)
    command = "revert", "/q", "--to", then, "-y"
    assert "--max-sequence-steps 17 " in znoded.fails(*command, "--max-sequence-steps", 5)
    assert "may repeat" in znoded(*command, "-n", "--max-sequence-steps", 5, "--allow-sequence-reuse").err
    znoded.ok(*command)
    assert sorted(client.get_children("/q")) == ["at-1700000000", "item-0000000000", "item-0000000001"]
    assert use(1) == ["/q/item-0000000020"]

    for name, count in ("a", 7), ("b", 9):
        for _ in range(count):
            client.delete(client.create(f"/two/{name}/used", makepath=True))
    command = *printed(znoded("rm", "-r", "/two").err), "-y", "--max-sequence-steps"
    assert "--max-sequence-steps 9 " in znoded.fails(*command, 5)
    znoded.ok(*command, 9)

    client.create("/copied/item-0000000040", makepath=True)
    znoded.ok(*printed(znoded("rm", "-r", "/copied").err), "-y")
    assert client.create("/copied/item-", sequence=True) == "/copied/item-0000000041"


def test_what_is_hidden_or_denied_changes_nothing(server, znoded, client):
    create_all(client, ["/a", "/a/open"])
    client.create("/a/hashes", acl=[*ONLY_ANN, make_acl("world", "anyone", read=True, write=True)])
    first = now(client)
    client.set("/a/hashes", b"changed")
    znoded.ok("revert", "/a", "--to", first, "-y")  # the ACL is not needed
    client.create("/a/secret", acl=ONLY_ANN)
    create_all(client, ["/a/secret/name", "/a/secret-not"])
    second = now(client)
    client.delete("/a", recursive=True)
    assert "/a/hashes: only the admin permission" in znoded.fails("revert", "/a", "--to", first, "-y")
    assert "/a/secret: permission denied" in znoded.fails("revert", "/a", "--to", second, "-y")
    client.set_acls("/", READ_ONLY)
    assert "open below a protected" in znoded.fails("revert", "/a", "--to", second, "-y", "--data-dir", server.data_dir)
    exact = "revert", "/a", "--to", second, "-y", "--widen-acls"
    assert "does not give this identity create" in znoded.fails(*exact, *ANN)
    assert client.get_children("/") == []
    znoded.ok(*exact, "--data-dir", server.data_dir)
    assert client.exists("/a/secret/name")

    route, seen = f"/znode/subtree?path={client.chroot}/a&revision={second}&limit=1", []
    while not seen or seen[-1]["more"]:
        seen.append(get(server, f"{route}&after={seen[-1]['znodes'][0]['path'] if seen else ''}"))
    names = [(each["path"].rpartition("/")[2], "stat" in each) for page in seen for each in page["znodes"]]
    assert names == [("hashes", True), ("open", True), ("secret", False), ("secret-not", True)]
    with pytest.raises(HTTPError, match="403") as refused:
        get(server, f"/znode/subtree?path={client.chroot}/a/secret")
    refused.value.close()


def test_the_counter_of_a_hidden_incarnation_is_not_told(znoded, client):
    client.create("/q")
    then = now(client)
    client.create("/q/child")
    client.set_acls("/q", ONLY_ANN)
    client.delete("/q", recursive=True)
    assert "may not read it as it was then" in znoded.fails("revert", "/q", "--to", then, "-y")
    client.create("/q")
    client.delete("/q")
    done = znoded("revert", "/q", "--to", then, "--deleted-only", "--skip-denied", "-y")
    assert done.status == 1
    assert "may not read the sequence counter" in done.err
    assert znoded.json("revert", "/q", "--to", then, "-y", *ANN)["counter"] == [{"path": "/q", "to": 1}]


def test_no_value_is_ever_under_the_other_acl(server, znoded, client):
    client.create("/a", b"of ann", acl=ONLY_ANN)
    then = now(client)
    client.set_acls("/a", ONLY_BOB)
    client.set("/a", b"of bob")
    start, operator = now(client), ("--data-dir", server.data_dir)
    znoded.ok("revert", "/a", "--to", then, "-y", "--widen-acls", *operator)
    assert state(client, "/a") == {"/a": (b"of ann", ONLY_ANN)}
    for revision in range(start, now(client) + 1):
        (znode,) = json.loads(znoded.ok("dump", "/a", "--at", revision, *operator))["znodes"]
        assert {entry.split(":")[1] for entry in znode["acl"] if "r" in entry.split(":")[-1]} <= {znode["value"][3:]}


@pytest.mark.parametrize("login", [(), ANN])
def test_a_second_run_finishes_below_a_read_only_parent(server, znoded, client, login):
    create_all(client, ["/a", *(f"/a/{number}" for number in range(50))])
    client.set_acls("/a", READ_ONLY)
    was = state(client)
    command = printed(znoded("rm", "-r", "/a", "--data-dir", server.data_dir).err)[:4]

    def interrupt():
        raise KeyboardInterrupt

    with before(Writer, "_write", interrupt, call=2):
        done = znoded(*command, "-y", *login)
    assert done.status == 130
    assert "stopped after creating 32 znodes" in done.err
    assert "temporary ACL" in done.err
    znoded.ok(*printed(done.err.partition("to do the rest")[2]), "-y", *login)
    assert state(client) == was


def test_a_quota_applies_and_deletions_come_first(server, znoded, client):
    create_all(client, ["/a", "/a/1", "/a/2"])
    then = now(client)
    client.delete("/a/1")
    client.create("/a/3")
    quota, plain = f"/zookeeper/quota{client.chroot}/a", Znoded(server.address, server.admin_port)
    plain.ok("create", "-p", f"{quota}/zookeeper_limits", "count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=2")
    plain.ok("create", f"{quota}/zookeeper_stats", "count=0,bytes=0")
    assert "/a/1: a quota or a size limit is exceeded" in znoded("revert", "/a", "--to", then, "-y").err
    plain.ok("set", f"{quota}/zookeeper_limits", "count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=3")
    znoded.ok("revert", "/a", "--to", then, "-y")
    assert sorted(client.get_children("/a")) == ["1", "2"]
    assert "belongs to the server" in plain.fails("revert", quota, "--to", then, "-y")


def test_a_short_history_or_another_cluster_changes_nothing(server, forgetful):
    znoded = Znoded(forgetful.address, forgetful.admin_port)
    with connected(forgetful.address) as client:
        create_all(client, ["/a", "/a/b", "/flood"])
        command = printed(znoded("rm", "-r", "/a").err)
        assert "is not of the cluster" in znoded.fails(*command, "-y", "--admin", f"127.0.0.1:{server.admin_port}")

        for _ in range(8):
            client.set("/flood", bytes(200_000))
        for moment in command[3], "1h":
            stderr = znoded.fails("revert", "/a", "--to", moment, "-y")
            assert all(part in stderr for part in ("reaches back to 20", "revision", "nothing was changed", "-backup"))
        assert client.exists("/a") is None


def test_an_interrupted_run_saves_what_the_history_may_lose(znoded, client):
    create_all(client, ["/a", "/a/value", *(f"/a/{number}" for number in range(50))])
    client.set_acls("/a/9", ONLY_ANN)
    then, was = now(client), state(client)
    for number in range(50):
        client.delete(f"/a/{number}")
    client.set("/a/value", b"new")

    def interrupt():
        raise KeyboardInterrupt

    with before(Writer, "_write", interrupt, call=2):
        saved = re.search(r"for /a from (.*)", znoded("revert", "/a", "--to", then, "-y", *ANN).err)[1]
    assert (os.stat(saved).st_mode & 0o777, client.exists("/a/9")) == (0o600, None)
    znoded.ok("load", "--overwrite", "/a", saved, *ANN)
    assert state(client) == was


@pytest.fixture
def limited(memory_network):
    return memory_network.start(**{"history.bytes": 2 << 20})


class TestHistoryLimit:
    CANNOT = (
        "this cannot be undone without a backup: it is larger than the server's history of 2.0 MiB (history.bytes)\n"
    )

    @pytest.fixture
    def client(self, limited):
        with connected(limited.address) as client:
            client.chroot = client.create("/test-", sequence=True)
            client.create("/a")
            yield client

    @pytest.fixture
    def znoded(self, limited, client):
        return Znoded(limited.address + client.chroot, limited.admin_port)

    def fill(self, client, count, value_bytes=100_000, name_bytes=0, acl_bytes=0):
        def create(number):
            acl = [make_acl("world", "anyone", all=True), make_digest_acl(f"{number:0{acl_bytes}}", "pw", read=True)]
            return client.create_async(f"/a/{number:0{name_bytes}}", bytes(value_bytes), acl if acl_bytes else None)

        for request in list(map(create, range(count))):
            request.get()

    @pytest.mark.tier("servers")
    @pytest.mark.parametrize("shape", [(23, 100_000), (800, 3000), (800, 0, 1500), (600, 0, 0, 5000)], ids=str)
    def test_rm_warns_of_large_values_paths_and_acls(self, limited, znoded, client, shape):
        self.fill(client, *shape)
        then = now(client)
        with patch.object(AdminClient, "open", side_effect=AdminError("unreachable")):
            assert Znoded(limited.address + client.chroot)("rm", "-rn", "/a").err == self.CANNOT
        done = znoded("rm", "-r", "/a", "--json")
        assert (done.status, json.loads(done.out), done.err) == (0, {"deleted": shape[0] + 1}, self.CANNOT)
        assert get(limited, "/znode/revision")["oldest_revision"] > then

    def test_rm_takes_the_limit_from_the_listener_without_envi(self, forgetful):
        with connected(forgetful.address) as client:
            client.chroot = client.create("/large")
            client.create("/a")
            self.fill(client, 11)
        assert "history of 1.0 MiB" in Znoded(forgetful.address, forgetful.admin_port)("rm", "-r", "/large").err

    def test_a_revert_outlives_its_source_and_can_be_undone(self, limited, znoded, client, tmp_path):
        self.fill(client, 16)
        was, done = state(client), znoded("rm", "-r", "/a")
        assert "undo" not in done.err
        reverted = znoded(*printed(done.err), "-y")
        assert get(limited, "/znode/revision")["oldest_revision"] > int(printed(done.err)[3])
        assert (state(client), list(tmp_path.iterdir())) == (was, [])
        znoded.ok(*printed(reverted.err), "-y")
        assert client.exists("/a") is None

    def test_a_revert_saves_its_source_before_it_pushes_it_out(self, znoded, client, tmp_path):
        self.fill(client, 16)
        was, command, saved = state(client), printed(znoded("rm", "-r", "/a").err), []

        def interrupt():
            saved.extend(tmp_path.iterdir())
            raise KeyboardInterrupt

        with before(Writer, "_write", interrupt, call=12):
            message = znoded(*command, "-y").err
        assert ("to do the rest" in message, "cannot be repeated" in message) == (False, True)
        znoded.ok("load", "--overwrite", "/a", *saved)
        assert state(client) == was

    def test_a_large_revert_promises_no_undo(self, memory_network, znoded, client):
        with connected((other := memory_network.start()).address) as outside:
            outside.create(f"{client.chroot}/a", makepath=True)
        self.fill(client, 23)
        for flag in "--dry-run", "--yes":
            with backup_of(other):
                done = znoded("revert", "/a", "--from-backup", "backup", "--json", flag)
            assert (json.loads(done.out)["undo"], done.err) == (None, self.CANNOT)
        assert client.get_children("/a") == []

    def test_rm_withdraws_its_command_after_the_writes_of_others(self, znoded, client):
        client.create("/small")
        with before(Writer, "run", lambda: self.fill(client, 25)):
            assert "cannot be undone after all" in znoded("rm", "-r", "/small").err.splitlines()[-1]

    @pytest.mark.parametrize(("count", "is_kept"), [(10, True), (25, False)])
    def test_with_an_unknown_limit_the_history_decides_afterwards(self, znoded, client, count, is_kept):
        self.fill(client, count)
        ask = history_limit.HistoryLimit._fetch_status
        with patch.object(
            history_limit.HistoryLimit,
            "_fetch_status",
            lambda *each: ask(*each) | {"history_limit_bytes": None},
        ):
            message = znoded("rm", "-r", "/a").err
        assert message.startswith("it may not be possible to undo this")
        assert ("znoded revert" in message, "after all" in message) == (is_kept, not is_kept)


def test_rm_names_the_admin_listener_of_its_own_cluster(server, forgetful, client):
    client.create("/a")
    assert "different clusters" in Znoded(server.address + client.chroot, forgetful.admin_port).fails("rm", "-r", "/a")
    done = Znoded(server.address + client.chroot, 1)("rm", "-r", "/a")
    assert printed(done.err)[-2:] == ["--admin", f"http://127.0.0.1:{server.admin_port}"]


def test_rm_guesses_no_admin_listener(forgetful, monkeypatch):
    monkeypatch.setattr(Server, "admin_urls", lambda _: iter(()))
    znoded = Znoded(forgetful.address)
    znoded.ok("create", "/unnamed")
    stderr = znoded("rm", "-r", "/unnamed").err
    assert ("ZNODED_ADMIN" in stderr, "--admin" in stderr) == (True, False)


def test_deleted_only_brings_back_a_queue_whose_jobs_were_never_all_there(server, znoded, client):
    client.create("/q")
    with connected(server.address + client.chroot) as consumer:
        for number in range(8):
            consumer.delete(client.create("/q/job-", b"%d" % number, sequence=True))
    listed = znoded("history", "-r", "/q")
    revision = re.search(r"8 znodes below it, some created after revision (\d+)", listed.out)[1]
    assert f"--to {revision} --deleted-only" in listed.err

    def produce():
        client.set("/q", client.create("/q/job-", b"8", sequence=True).encode())

    with before(revert, "_ask", produce), patch.object(deletions, "PAGE_CHANGES", 3):
        assert "/q has back 8 znodes" in znoded.ok("revert", "/q", "--to", revision, "--deleted-only", stdin=b"y\n")
    assert b"".join(client.get(f"/q/{name}")[0] for name in sorted(client.get_children("/q"))) == b"012345678"


def test_deleted_only_takes_the_last_state_and_changes_nothing_else(server, znoded, client):
    create_all(client, ["/earlier", "/changed", "/again", "/twice"])
    client.delete("/earlier")
    then = now(client)
    client.set("/changed", b"later")
    for path in "/again", "/twice":
        client.delete(path)
        client.create(path, b"second")
    client.set_acls("/twice", ONLY_ANN)
    with client.transaction() as transaction:
        transaction.set_data("/twice", b"last")
        transaction.delete("/twice")
        transaction.create("/never-seen")
        transaction.delete("/never-seen")
    client.delete(client.create("/ephemeral", ephemeral=True))
    box = f"{client.chroot}/box"
    multi(client, ((Op.CREATE_CONTAINER, CreateRequest(box.encode(), None, OPEN_ACL, 4)),))
    client.create("/box/in")
    expected = state(client) | {"/twice": (b"last", ONLY_ANN)}
    client.delete("/box", recursive=True)
    broken, command = state(client), ("revert", "/", "--to", then, "--deleted-only", "-y", *ANN)

    done = znoded(*command, "--json")
    assert state(client) == expected
    assert get(server, f"/znode?path={box}")["container"]
    assert [each["path"] for each in json.loads(done.out)["leave"]] == ["/again"]
    assert "nothing to do" in znoded.ok(*command)
    znoded.ok(*printed(done.err), "-y", *ANN)
    assert state(client) == broken


@pytest.mark.parametrize("is_recreated", [False, True])
def test_deleted_only_restores_parents_and_sequence_counters(znoded, client, is_recreated):
    then = now(client)
    client.create("/a/q/job-", sequence=True, makepath=True)
    client.create("/a/q/lock-", sequence=True, ephemeral=True)
    client.delete("/a/q", recursive=True)
    client.set("/a", b"last")
    if is_recreated:
        client.create("/a/q")
    else:
        client.delete("/a")
    znoded.ok("revert", "/a/q", "--to", then, "--deleted-only", "-y")
    assert (client.get("/a")[0], client.get_children("/a/q")) == (b"last", ["job-0000000000"])
    assert client.create("/a/q/job-", sequence=True) == "/a/q/job-0000000002"


def test_deleted_only_refuses_only_for_what_it_would_bring_back(znoded, client):
    client.delete(client.create("/earlier", acl=ONLY_ANN))
    command = "revert", "/", "--deleted-only", "-y", "--to", now(client)
    client.create("/private", acl=ONLY_ANN)
    create_all(client, ["/open", "/taken", "/taken/child"])
    client.delete("/open")
    client.delete("/taken", recursive=True)
    client.create("/taken", ephemeral=True)
    assert "leave\t/taken\tit is ephemeral now" in znoded.ok(*command, "-n")
    assert "future" in znoded.fails(*command[:-1], 10**12)
    client.delete("/private")
    assert "--skip-denied" in znoded.fails(*command)
    assert "ACLs hide" in znoded(*command, "--skip-denied").err
    assert sorted(client.get_children("/")) == ["open", "taken"]


def test_deleted_only_stops_at_a_conflict_and_a_repeat_removes_its_temporary_acl(server, znoded, client):
    create_all(client, ["/a", "/a/b", "/z"])
    client.set_acls("/a", READ_ONLY)
    then, was = now(client), state(client, "/a")
    znoded.ok("rm", "-r", "/", "--everything", "--data-dir", server.data_dir)
    with (
        patch.object(writer, "FIRST_BATCH_WRITES", 1),
        before(Writer, "_send_all", lambda: client.create("/z", b"theirs"), call=2),
    ):
        done = znoded("revert", "/", "--to", then, "--deleted-only", "-y", *ANN)
    assert (done.status, "temporary ACL" in done.err) == (1, True)
    znoded.ok(*printed(done.err.partition("to do the rest")[2]), "-y", *ANN)
    assert (state(client, "/a"), client.get("/z")[0]) == (was, b"theirs")
