"""What an undo and a new parent do on any server. A test class inherits these and supplies `hosts`."""

import json
import shlex
import tempfile
from pathlib import Path
from unittest.mock import Mock, patch

import pytest
from kazoo.security import OPEN_ACL_UNSAFE, make_acl, make_digest_acl

from tests.cli.running import Znoded
from tests.cli.znodes.subtree_commands import READ_ONLY, meanwhile, state, undo, write_files
from tests.cli.znodes.tree_commands import ANN, ONLY_ANN, Chrooted
from znoded.cli.subtree.change import Change
from znoded.cli.subtree.writer import Writer

BOB = "--auth", "digest:bob:pw"


def last_undo(done):
    return [line for line in done.err.splitlines() if line.startswith("  znoded ")][-1]


def dump_of(*znodes):
    return json.dumps({"format": "znoded-dump", "version": 1, "root": "/", "znodes": znodes}).encode()


class Undos(Chrooted):
    @pytest.fixture(autouse=True)
    def temporary_files(self, tmp_path_factory, monkeypatch):
        monkeypatch.setattr(tempfile, "tempdir", str(tmp_path_factory.mktemp("undo")))

    def test_an_undo_leaves_what_others_have_done(self, znoded, client, tmp_path):
        for name in "mine", "fixed", "dropped", "pruned", "again", "closed":
            client.create(f"/a/{name}", b"old", makepath=True)
        client.create("/a/opened", b"old", ONLY_ANN)
        names = "mine", "fixed", "dropped", "opened", "closed", "new/f", "new/edited", "used/f"
        done = znoded("apply", "/a", write_files(tmp_path, dict.fromkeys(names, b"new")), "--prune", *ANN)
        for path in "/a/fixed", "/a/new/edited":
            client.set(path, b"theirs")
        for path in "/a/again", "/a/used/job":
            client.create(path, b"theirs")
        client.delete("/a/dropped")
        client.set_acls("/a/opened", OPEN_ACL_UNSAFE)
        client.set_acls("/a/closed", ONLY_ANN)
        expected = state(client, "/a") | dict.fromkeys(("/mine", "/pruned"), (b"old", OPEN_ACL_UNSAFE))
        del expected["/new/f"], expected["/used/f"]
        assert undo(znoded, last_undo(done), *ANN).count("leave\t") == 7
        assert state(client, "/a") == expected | {"/closed": (b"old", ONLY_ANN)}
        assert "nothing to do" in undo(znoded, last_undo(done), *ANN)

    def test_undos_work_in_reverse_order_and_can_be_undone(self, znoded, client, tmp_path):
        first, second = (znoded("apply", "/a", write_files(tmp_path, {"f": each})) for each in (b"1", b"2"))
        undo(znoded, last_undo(second))
        undone = znoded(*shlex.split(last_undo(first))[1:], stdin=b"y\n")
        assert client.exists("/a") is None
        undo(znoded, last_undo(undone))
        assert client.get("/a/f")[0] == b"1"

    def test_the_undo_of_mv_is_one_transaction_and_refills_no_queue(self, znoded, client):
        with client.transaction() as transaction:
            for path in "/q", *(f"/q/{number}" for number in range(40)):
                transaction.create(path, b"job")
        command = znoded.json("mv", "/q", "/new/q")["undo"]
        client.delete("/new/q/7")
        undo(znoded, command)
        assert (client.get_children("/"), client.exists("/q/7"), client.exists("/q").numChildren) == (["q"], None, 39)
        assert client.exists("/q/9").czxid == client.exists("/").pzxid

    @pytest.mark.parametrize("acl", [OPEN_ACL_UNSAFE, ONLY_ANN], ids=["open", "unreadable"])
    def test_the_undo_of_mv_keeps_the_last_copy(self, znoded, client, acl):
        client.create("/a", b"precious")
        client.create("/a/child", b"too")
        command = znoded.json("mv", "/a", "/b")["undo"]
        client.create("/a", b"default", acl)
        undo(znoded, command, "--skip-denied")
        child = "/b/child" if acl == ONLY_ANN else "/a/child"
        assert [client.get(path)[0] for path in ("/a", "/b", child)] == [b"default", b"precious", b"too"]

    def test_the_undo_of_mv_keeps_a_later_protection_and_counter(self, znoded, client):
        client.create("/a", b"secret")
        command = znoded.json("mv", "/a", "/b")["undo"]
        client.set_acls("/b", ONLY_ANN)
        client.delete(client.create("/b/", sequence=True))
        undo(znoded, command, *ANN)
        assert (client.get_acls("/a")[0], client.create("/a/", sequence=True)) == (ONLY_ANN, "/a/0000000001")

    def test_an_undo_of_mv_in_several_steps_survives_an_interruption(self, znoded, client):
        for name in "12":
            client.create(f"/a/{name}", bytes(200_000), makepath=True)
        was, command = state(client, "/a"), znoded.json("mv", "/a", "/b")["undo"]
        second_fails = Mock(side_effect=[None, KeyboardInterrupt])
        with patch("znoded.cli.subtree.writer.MULTI_BYTES", 1), meanwhile(Writer, "_write", second_fails):
            assert znoded(*shlex.split(command)[1:], stdin=b"y\n").status == 130
        undo(znoded, command)
        assert (state(client, "/a"), client.exists("/b")) == (was, None)

    def test_a_creator_without_a_login_gets_no_parent_that_it_could_not_use(self, znoded, client):
        client.create("/p", acl=[make_acl("world", "anyone", create=True, read=True)])
        client.create("/a", b"1", READ_ONLY)
        assert "has no login" in znoded.fails("mv", "/a", "/p/new/a")
        undo(znoded, last_undo(znoded("mv", "/a", "/p/new/a", *ANN)), *ANN)
        assert client.get("/a")[0] == b"1"

    def test_a_move_onto_equal_znodes_is_undone(self, znoded, client):
        for path in "/a/x", "/b/x":
            client.create(path, makepath=True)
        undo(znoded, znoded.json("mv", "/a", "/b", "--overwrite")["undo"])
        assert state(client, "/a") == state(client, "/b")

    def test_a_parent_that_was_removed_when_empty_comes_back_protected(self, znoded, client):
        client.create("/a", b"kept", ONLY_ANN)
        client.create("/a/b")
        was, command = state(client, "/a"), znoded.json("mv", "/a/b", "/b", *ANN)["undo"]
        client.delete("/a")
        undo(znoded, command, *ANN)
        assert state(client, "/a") == was

    def test_a_command_that_stops_corrects_its_undo(self, znoded, client, tmp_path):
        client.create("/a")
        write_files(tmp_path, dict.fromkeys("12", bytes(600_000)))
        with meanwhile(Change, "write", lambda: client.create("/a/2", bytes(600_000))):
            done = znoded("apply", "/a", tmp_path)
        assert (done.status, len(client.get_children("/a"))) == (1, 2)
        undo(znoded, last_undo(done))
        assert client.get_children("/a") == ["2"]

    def test_an_interrupted_undo_is_finished_by_its_repeat(self, znoded, client, tmp_path):
        client.create("/a/b/c", makepath=True)
        client.set_acls("/a/b", [make_digest_acl("ann", "pw", read=True, delete=True, admin=True)])
        was, command = state(client, "/a"), last_undo(znoded("apply", "/a", tmp_path, "--delete", "/a/b", *ANN))
        with meanwhile(Writer, "_write", Mock(side_effect=[None, KeyboardInterrupt])):
            assert znoded(*shlex.split(command)[1:], *ANN, stdin=b"y\n").status == 130
        undo(znoded, command, *ANN)
        assert state(client, "/a") == was

    def test_the_checksum_of_a_moved_secret_is_in_a_private_file(self, znoded, client):
        client.create("/password", b"short", ONLY_ANN)
        words = shlex.split(znoded.json("mv", "/password", "/b", *ANN)["undo"])[1:]
        file = Path(words[words.index("--only") + 1])
        assert file.stat().st_mode & 0o777 == 0o600
        for damage, cause in (lambda: file.write_text(file.read_text()[:42]), "cut off"), (file.unlink, "cannot read"):
            damage()
            assert cause in znoded(*words, *ANN).err

    def test_mv_needs_no_temporary_directory(self, znoded, client, tmp_path):
        client.create("/a", b"1", ONLY_ANN)
        with patch("tempfile.tempdir", str(tmp_path / "missing")):
            znoded.ok("mv", "/a", "/b", *ANN)
        assert client.get_children("/") == ["b"]

    def test_an_undo_refuses_another_chroot(self, znoded, hosts, tmp_path):
        words = shlex.split(last_undo(znoded("apply", "/a", tmp_path)))[1:]
        assert "ran in the chroot" in Znoded().fails(*words, "--hosts", hosts)


class UndoCommands(Undos):
    """Adds the cases about ACLs, to which a history makes no difference."""

    @pytest.mark.parametrize("rights", ["all", "create read", "create"])
    def test_a_new_parent_is_protected_and_its_creator_can_use_it(self, znoded, client, rights):
        client.create("/shop", acl=[*ONLY_ANN, make_digest_acl("bob", "pw", **dict.fromkeys(rights.split(), True))])
        client.create("/a", b"1")
        done = znoded("mv", "/a", "/shop/x/y/a", "--widen-acls", *BOB)
        if rights != "all":  # Bob cannot read this ACL whole
            assert (done.status, "create --acl" in done.err, client.exists("/shop/x")) == (1, True, None)
            return
        assert "permission denied" in znoded.fails("rm", "/shop/x/y/a")
        assert "permission denied" in znoded.fails("create", "/shop/x/other")
        assert znoded.ok("ls", "/shop/x/y", *BOB) == "a\n"
        assert client.get_acls("/shop/x")[0] == client.get_acls("/shop")[0]
        undo(znoded, last_undo(done), *BOB)
        assert client.get("/a")[0] == b"1"

    @pytest.mark.parametrize("command", ["cp", "mv"])
    def test_a_new_parent_is_open_below_an_open_znode(self, znoded, client, command):
        done = znoded(command, client.create("/a"), "/x/y/a", *ANN)
        assert (done.status, "new parent" in done.err) == (0, False)
        assert client.get_acls("/x")[0] == client.get_acls("/x/y")[0] == OPEN_ACL_UNSAFE

    def test_create_and_load_protect_new_znodes_as_the_one_above(self, znoded, client):
        client.create("/shop", acl=ONLY_ANN)
        for name, *options in ("create", "-p"), ("load",):
            for top, acl in ("/shop", ONLY_ANN), ("/open", OPEN_ACL_UNSAFE):
                done = znoded(name, f"{top}/{name}/x", *options, *ANN, stdin=dump_of({"path": "/"}))
                assert (done.status, done.err) == (0, "")
                assert client.get_acls(f"{top}/{name}")[0] == client.get_acls(f"{top}/{name}/x")[0] == acl

    def test_overwriting_opens_an_acl_only_on_request(self, znoded, client):
        source = client.create("/open", b"new")
        for words in ("cp", source), ("load",):
            target, dump = client.create(f"/{words[0]}", acl=ONLY_ANN), znoded("dump", source).raw
            for options, acl in ([], ONLY_ANN), (["--widen-acls"], OPEN_ACL_UNSAFE):
                znoded.ok(*words, target, "--overwrite", *options, *ANN, stdin=dump)
                assert state(client, target) == {"": (b"new", acl)}

    def test_load_writes_no_secret_into_a_znode_that_stays_readable(self, znoded, client):
        client.create("/a", b"old", [*ONLY_ANN, *READ_ONLY, make_digest_acl("bob", "pw", write=True)])
        was, dump = (
            state(client, "/a"),
            dump_of({"path": "/", "value": "s", "acl": [f"digest:{ONLY_ANN[0].id.id}:cdrwa"]}),
        )
        assert (znoded("load", "/a", "--overwrite", *BOB, stdin=dump).status, state(client, "/a")) == (1, was)
        znoded.ok("load", "/a", "--overwrite", *ANN, stdin=dump)
        assert state(client, "/a") == {"": (b"s", ONLY_ANN)}

    @pytest.mark.parametrize("exists", [True, False])
    def test_load_gives_an_auth_entry_only_to_the_callers_login(self, znoded, client, exists):
        client.create("/a" if exists else "/other")
        dump = dump_of({"path": "/", "value": "s", "acl": ["auth::cdrwa"]}, {"path": "/child"})
        was = state(client, "")
        assert "rejects this ACL" in znoded.fails("load", "/a", "--overwrite", stdin=dump)
        assert state(client, "") == was
        znoded.ok("load", "/a", "--overwrite", *ANN, stdin=dump)
        assert state(client, "/a")[""] == (b"s", ONLY_ANN)

    def test_a_dry_run_names_what_the_server_would_refuse(self, znoded, client):
        client.create("/a/b", makepath=True)
        client.set_acls("/a", READ_ONLY)
        assert znoded("rm", "-n", "/a") == (0, b"", "/a: the znode has children\n")
        assert "version is 0," in znoded("rm", "-n", "/a/b", "--version", 3).err
        assert "/a: its ACL does not let" in znoded("rm", "-rn", "/a").err
        client.create("/c")
        for source, target, verb in ("/a/b", "/d", "delete"), ("/c", "/a/c", "create"):
            done = znoded("mv", "-n", "--widen-acls", source, target)
            assert (done.status, done.err) == (0, f"/a: its ACL does not let this identity {verb} its children\n")
            assert znoded("mv", "--widen-acls", source, target).status == 1
