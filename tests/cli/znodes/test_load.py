"""`znoded load`: its options beside existing znodes and ACLs, and what it leaves when it stops."""

import pytest
from kazoo.exceptions import ConnectionDropped, NoAuthError, QuotaExceededError

from tests.cli.in_memory import ALWAYS, WRITES
from tests.cli.running import Znoded
from tests.cli.scene import ANN, dump, entries, facts, short
from znoded.jute.ops import Op

GUARDED = {"/a": ("1", "bob"), "/a/b": ("2", "all:r"), "/a/b/c": ("3", "eve")}


def counts(*numbers):
    return dict(zip(("created", "overwritten", "skipped_existing", "skipped_ephemeral"), numbers, strict=True))


@pytest.mark.parametrize(
    ("options", "numbers", "changed"),
    [
        (["--skip-existing"], (3, 0, 2, 1), {}),
        (["--overwrite"], (3, 2, 0, 1), {"/a": ("1", "ann"), "/a/b": ("2", "all:r")}),
        (["--overwrite", "--no-acl"], (3, 2, 0, 1), {"/a": ("1", "ann"), "/a/b": "2", "/a/c": ("3", "ann")}),
    ],
)
def test_existing_znodes_are_skipped_or_overwritten_only_when_asked(scene, options, numbers, changed):
    scene.put(old := {"/a": ("old", "ann"), "/a/b": "old", "/a/other": "old"})
    new = {"/a/c": ("3", "bob"), "/a/d": "4", "/a/x/y": "5"}
    file = dump({"/a": "1", "/a/b": ("2", "all:r"), "/a/e": {"ephemeral": True}, **new}, root="/a")
    assert scene.refusal("load", "/a", *ANN, stdin=file) == ["/a"]
    assert facts(scene.znoded.ok("load", "/a", "-n", *options, *ANN, stdin=file)) == [" ".join(map(str, numbers))]
    assert scene.state() == old
    assert scene.run("load", "/a", *options, *ANN, stdin=file) == (0, counts(*numbers), [])
    assert scene.state() == old | new | {"/a/d": ("4", "ann"), "/a/x": ("", "ann"), "/a/x/y": ("5", "ann")} | changed


def test_wrong_input_changes_nothing(scene):
    assert scene.refusal("load", "/a", "--overwrite", "--skip-existing", stdin=dump({"/": ""}))
    assert scene.refusal("load", "/a", "--no-acl", "--widen-acls", stdin=dump({"/": ""}))
    assert scene.refusal("load", "/a", stdin=dump({"/": "", "/b": 5})) == ["2 /b"]
    file = dump({"/": "", "/zookeeper": ""})
    assert "/zookeeper" in Znoded(scene.server.address).fails("load", "/", "--overwrite", stdin=file)
    assert (scene.run("load", "/", stdin=file).out, scene.state()) == (counts(1, 0, 1, 0), {"/zookeeper": ""})


def test_a_missing_chroot_and_unlisted_parents_are_created(scene):
    file = dump({"/": "top", "/a/b/c": "1", "/a/d/e": "2", "/f/g": "3"})
    Znoded(f"{scene.hosts}/new/root").ok("load", "/", stdin=file)
    found = {path.removeprefix("/new/root"): value for path, value in scene.state().items() if value}
    assert found == {"": "top", "/a/b/c": "1", "/a/d/e": "2", "/f/g": "3"}


def test_an_unlisted_parent_is_created_below_a_protected_znode(scene):
    scene.znoded.ok("load", "/", stdin=dump({"/a": ("1", "bob"), "/a/b/c": "2"}))
    assert scene.state() == {"/a": ("1", "bob"), "/a/b": ("", "bob"), "/a/b/c": ("2", "bob")}


def test_a_refusal_of_the_server_is_not_blamed_on_another_client(scene):
    scene.client.create("/lock", ephemeral=True)
    assert "ephemeral znode cannot have children" in scene.znoded.fails("load", "/lock/a", stdin=dump({"/": ""}))


def test_a_skipped_parent_that_gets_sequential_children_gets_their_counter(scene):
    scene.put({"/jobs": "kept", "/plain": ""})
    file = dump(dict.fromkeys(("/jobs", "/plain"), {"next_sequence": 5}) | {"/jobs/j0000000003": "", "/plain/a": ""})
    assert scene.refusal("load", "/", "--skip-existing", "--max-sequence-steps", 3, stdin=file) == ["/jobs 4 4"]
    scene.run("load", "/", "--skip-existing", stdin=file)
    assert (scene.counter("/jobs"), scene.counter("/plain"), scene.state()["/jobs"]) == (5, 1, "kept")


def test_counters_are_restored_up_to_the_limit_of_steps(scene):
    scene.put({"/old": ""})
    scene.advance("/ahead", 4)
    wanted = {"/near": 4, "/far": 5, "/old": 1, "/ahead": 2, "/leaf": 2}
    znodes = {path: {"next_sequence": number, "acl": entries("all:r")} for path, number in wanted.items()}
    file = dump(znodes | dict.fromkeys(("/near/x", "/far/x"), ("", "all")))
    command = "load", "/", "--overwrite", "--max-sequence-steps", 3
    assert scene.refusal(*command, stdin=file) == scene.refusal(*command, "-n", stdin=file) == ["/far 4 4"]
    assert scene.run(*command, "--allow-sequence-reuse", stdin=file).err == ["/far 4"]
    assert {path: scene.counter(path) for path in wanted} == wanted | {"/far": 1, "/ahead": 4}
    assert {scene.state()[path] for path in wanted} == {("", "all:r")}
    scene.znoded.ok("load", "/", "--skip-existing", stdin=file)
    assert scene.counter("/far") == 1


@pytest.mark.parametrize("when", ["before", "after"])
def test_it_goes_on_after_lost_connections_and_leaves_no_entry_of_its_own(scene, when):
    for op in WRITES, Op.SET_ACL:
        getattr(scene.server, when)(op, ConnectionDropped, containing="/a/b")
    assert (scene.run("load", "/", stdin=dump(GUARDED)), scene.state()) == ((0, counts(3, 0, 0, 0), []), GUARDED)
    assert scene.client.exists("/a/b/c").aversion == 0


def test_a_load_that_stops_names_the_znode_and_removes_its_entries(scene):
    scene.server.before(WRITES, QuotaExceededError, containing="/a/b", times=ALWAYS)
    assert (scene.run("load", "/", stdin=dump(GUARDED)), scene.state()) == ((1, None, ["/a/b"]), {"/a": ("1", "bob")})
    scene.server.before(WRITES, lambda: scene.put({"/z": "theirs"}), containing="/z")
    assert scene.run("load", "/z", stdin=dump({"/": "mine"})) == (1, None, ["/z"])


def test_an_entry_that_cannot_be_removed_fails_the_load(scene):
    scene.server.before(Op.SET_ACL, NoAuthError, times=2)
    file = dump(GUARDED | {"/a/b/c/d": ("", "all")})
    assert scene.run("load", "/", stdin=file) == (1, None, ["/a/b/c", "/a/b", "2"])


def test_a_znode_is_closed_before_its_new_value_and_opened_again_if_that_stops(scene):
    scene.put(old := {"/a": ("old", "all:wa eve:r")})
    command = "load", "/a", "--overwrite", "--widen-acls", "--auth", "digest:eve:pw"
    file, seen = dump({"/": ("new", "bob")}), []
    scene.server.after(Op.SET_ACL, KeyboardInterrupt)
    assert (scene.znoded(*command, stdin=file).status, scene.state()) == (130, old)
    scene.server.before(Op.SET_DATA, lambda: seen.append(short(scene.client.get_acls("/a")[0][:-1])))
    scene.znoded.ok(*command, stdin=file)
    assert (seen, scene.state()) == (["bob:wa"], {"/a": ("new", "bob")})


def test_open_znodes_need_no_second_write_and_a_denied_one_is_named(scene):
    file = dump({"/a": ("", "all"), "/a/b": ("", "all"), "/a/c": {"ephemeral": True, "next_sequence": 2**31 - 1}})
    assert scene.refusal("load", "/", stdin=file) == ["/a/c"]
    assert (scene.run("load", "/", "--skip-denied", stdin=file), scene.server.sent(Op.SET_ACL)) == (
        (0, counts(2, 0, 0, 0), ["/a/c"]),
        [],
    )


def test_an_old_value_that_cannot_be_replaced_gets_no_new_readers(scene):
    scene.put({"/a": ("secret", "ann")})
    scene.server.before(WRITES, QuotaExceededError, containing="public", times=ALWAYS)
    for new in "all", "all:r", "bob":
        file = dump({"/a": ("public", new), "/a/child": ("", "all")})
        assert scene.run("load", "/", "--overwrite", "--widen-acls", *ANN, stdin=file) == (1, None, ["/a"])
        assert scene.state() == {"/a": ("secret", "ann"), "/a/child": ""}


@pytest.mark.parametrize("acl", ["all:r", "bob"])
def test_a_write_that_an_acl_denies_is_refused_before_the_first(scene, acl):
    scene.put({"/1": "old", "/2": ("old", acl)})
    for denied in {"/2": "new"}, {"/2/child": ("new", "all:r")}:
        assert scene.refusal("load", "/", "--overwrite", stdin=dump({"/1": "new"} | denied))[-1].startswith("/2")


def test_an_acl_that_cannot_be_read_is_not_taken_for_one_that_may_be_set(scene):
    scene.put({"/1": "old", "/2": ("old", "all:w")})
    file = dump({"/1": "new", "/2": ("new", "all")})
    assert scene.refusal("load", "/", "--overwrite", "--widen-acls", stdin=file) == ["/2"]


def test_the_znodes_after_one_that_is_denied_meanwhile_are_still_loaded(scene):
    scene.put(dict.fromkeys(("/1", "/2", "/3", "/4"), "old"))
    scene.server.before(WRITES, lambda: scene.put({"/2": ("old", "all:r")}))
    file = dump(dict.fromkeys(("/1", "/2", "/2/child", "/3", "/4", "/5"), "new"))
    assert scene.run("load", "/", "--overwrite", stdin=file) == (1, None, ["/2"])
    assert scene.state() == dict.fromkeys(("/1", "/3", "/4", "/5"), "new") | {"/2": ("old", "all:r")}


def test_a_long_load_stops_soon_after_a_denied_znode(scene):
    scene.put({"/001": "old"})
    scene.server.before(WRITES, lambda: scene.put({"/001": ("old", "all:r")}))
    file = dump({f"/{number:03}": "new" for number in range(300)})
    assert scene.run("load", "/", "--overwrite", stdin=file) == (1, None, ["/001"])
    assert 129 <= len(scene.state()) < 300


def test_the_znodes_after_an_invalid_acl_are_still_loaded(scene):
    file = dump({"/a": {"acl": ["ip:bad:r"]}, "/b": "", "/c": "", "/d": ""})
    assert (scene.run("load", "/", stdin=file), list(scene.state())) == ((1, None, ["/a"]), ["/b", "/c", "/d"])


def test_a_parent_that_another_client_creates_does_not_stop_it(scene):
    scene.server.before(WRITES, lambda: scene.put({"/p": "theirs"}))
    scene.znoded.ok("load", "/p/q", stdin=dump({f"/{number:03}": "" for number in range(300)}))
    assert len(scene.state()) == 302


def test_the_last_znode_of_the_dump_is_written_after_the_others_can_be_read(scene):
    scene.put({"/a": ("old", "ann"), "/version": "1"})
    seen, file = [], dump(new := {"/a": ("new", "ann bob:r"), "/b": "new", "/version": "2"})
    scene.server.after(WRITES, lambda: seen.append(scene.state()), containing="/version")
    scene.znoded.ok("load", "/", "--overwrite", "--widen-acls", *ANN, stdin=file)
    assert seen == [new]


def test_an_existing_parent_gets_the_acl_that_admits_its_new_children_first(scene):
    scene.put({"/a": ("", "all:rwa")})
    scene.znoded.ok("load", "/", "--overwrite", stdin=dump(new := {"/a": ("", "all:rwa"), "/a/b": ("new", "all:r")}))
    assert scene.state() == new


def test_the_counter_of_an_unreadable_znode_is_not_guessed(scene):
    scene.put({"/q": ("", "all:cdwa"), "/q/x": ""})
    assert scene.run("load", "/q", "--overwrite", stdin=dump({"/": {"next_sequence": 5}})) == (1, None, ["/q"])
    file = dump({"/": {"next_sequence": 5, "acl": entries("all")}})
    scene.znoded.ok("load", "/q", "--overwrite", "--widen-acls", stdin=file)
    assert scene.counter("/q") == 5


def test_it_refuses_if_a_tenants_roles_would_not_let_it_remove_its_entry(memory_network):
    server = memory_network.start()
    znoded = Znoded(server.address)
    znoded.ok("tenant", "set", "t", "--grant", "writer", "world:anyone", "--data-dir", server.data_dir)
    done = znoded("load", "/t/a", "--widen-acls", stdin=dump({"/": ("", "bob"), "/b": ("", "all")}))
    assert (done.status, facts(done.err), znoded.ok("ls", "/t")) == (1, ["/t/a /t"], "")
    assert "a writer of /t may not set its ACL" in done.err
