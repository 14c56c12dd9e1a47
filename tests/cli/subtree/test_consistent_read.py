"""`dump` and `cp` take one state of a subtree that another client writes to, or fail."""

import json
from itertools import count

import pytest

from tests.cli.in_memory import ALWAYS
from tests.cli.scene import ANN
from znoded.cli.subtree.consistent_read import MAX_READS
from znoded.cli.znodes import dump
from znoded.jute.ops import Op

START = {"/bank": "", "/bank/a": "0", "/bank/a/x": "", "/bank/m": "", "/bank/z": "0"}


@pytest.fixture
def bank(scene):
    scene.put(START)
    return scene


@pytest.fixture
def zookeeper(bank):
    bank.server.is_zookeeper = True
    return bank


def transfers(scene):
    amounts = count(1)

    def transfer():
        with scene.client.transaction() as transaction:
            transaction.set_data("/bank/a", b"%d" % (amount := next(amounts)))
            transaction.set_data("/bank/z", b"%d" % -amount)

    return transfer


def midway(scene, action, times=1):
    """Act after the client port has given the value of /bank/a, and before it gives that of /bank/z."""
    scene.server.before(Op.GET_DATA, action, containing="/bank/z", times=times)


def cause_a_check(scene):
    """Leave a trace in the subtree that the first read cannot explain, but change no persistent znode."""
    midway(scene, lambda: scene.advance("/bank/z", 1))


def dumped(scene, *options):
    done = scene.znoded("dump", "/bank", *options)
    assert done.status == 0, done
    return {each["path"]: each["value"] for each in json.loads(done.out)["znodes"]}


def reads(scene):
    return sum(b"/bank/z" in each for each in scene.server.sent(Op.GET_DATA))


def test_the_history_gives_one_revision_of_a_tree_that_never_rests(bank, tmp_path):
    bank.server.before(("/znode", "/znode/subtree", Op.GET_DATA), transfers(bank), times=ALWAYS)
    assert (dumped(bank), bank.state() != START) == (START, True)
    was = bank.state()["/bank/z"]
    assert bank.znoded("dump", "/bank", "--allow-loss", "--directory", tmp_path).status == 0
    assert ((tmp_path / "z").read_text(), bank.state()["/bank/z"] != was) == (was, True)


@pytest.mark.parametrize("cause", ["no listener", "compacted"])
def test_without_the_history_the_client_port_is_read_again(bank, cause):
    bank.server.has_admin = cause != "no listener"
    bank.server.refuse("/znode/subtree", 410, "compacted")
    midway(bank, transfers(bank))
    assert (dumped(bank), reads(bank)) == (bank.state(), 2)


def test_a_login_that_only_the_client_port_knows_counts(bank):
    bank.put({"/bank/m": ("secret", "ann")})
    assert dumped(bank, "--add-auth", ANN[1])["/bank/m"] == "secret"


@pytest.mark.parametrize(
    "change",
    [
        lambda client: client.set("/bank/a", b"1"),
        lambda client: client.set_acls("/bank/a", client.get_acls("/bank/a")[0]),
        lambda client: client.delete("/bank/m"),
        lambda client: (client.delete("/bank/m"), client.create("/bank/m", b"new")),
        lambda client: client.create("/bank/new"),
        lambda client: client.create("/bank/m/new"),
    ],
)
def test_each_change_of_a_persistent_znode_causes_another_read(zookeeper, change):
    midway(zookeeper, lambda: change(zookeeper.client))
    cause_a_check(zookeeper)
    assert (dumped(zookeeper), reads(zookeeper)) == (zookeeper.state(), 2)


@pytest.mark.parametrize(
    ("op", "path", "change"),
    [
        (Op.GET_DATA, "/bank/z", lambda client: client.set("/bank/z", b"1")),
        (Op.GET_DATA, "/bank/z", lambda client: client.delete("/bank/z")),
        (Op.GET_DATA, "/bank/a", lambda client: client.delete("/bank/a/x")),
        (Op.GET_ACL, "/bank/z", lambda client: client.set_acls("/bank/z", client.get_acls("/bank/z")[0])),
        (Op.GET_ACL, "/bank/z", lambda client: (client.delete("/bank/z"), client.create("/bank/z"))),
        (Op.GET_CHILDREN2, "/bank/a", lambda client: client.delete("/bank/a/x")),
        (Op.GET_CHILDREN2, "/bank/a", lambda client: client.delete("/bank/a", recursive=True)),
    ],
)
def test_no_dump_has_a_later_change_without_an_earlier_one(zookeeper, op, path, change):
    zookeeper.server.before(op, lambda: (zookeeper.put({"/bank": "new"}), change(zookeeper.client)), containing=path)
    found = dumped(zookeeper)
    assert (found, found["/bank"]) == (zookeeper.state(), "new")


def test_a_counter_is_not_behind_a_child_that_came_after_the_parent_was_read(zookeeper):
    def add_child():
        zookeeper.client.create("/bank/a/", sequence=True)

    zookeeper.server.before(Op.GET_CHILDREN2, add_child, containing="/bank/a")
    znodes = zookeeper.znoded.json("dump", "/bank")["znodes"]
    assert [each["next_sequence"] for each in znodes if each["path"] == "/bank/a"] == [2]


def test_a_znode_that_moves_away_from_each_read_is_found(zookeeper):
    def move(source, target):
        zookeeper.client.delete(f"{source}/token")
        zookeeper.client.create(f"{target}/token")

    midway(zookeeper, lambda: zookeeper.client.create("/bank/m/token"))
    cause_a_check(zookeeper)
    zookeeper.server.before(Op.EXISTS, lambda: zookeeper.advance("/bank/a", 1))
    zookeeper.server.before(Op.GET_DATA, lambda: move("/bank/m", "/bank/a"), containing="/bank/m/token")
    assert "/bank/a/token" in dumped(zookeeper)


def test_locks_and_writes_elsewhere_cause_no_second_read(zookeeper, tmp_path):
    client, held = zookeeper.client, []

    def hand_over():
        held.append(client.create("/bank/m/lock-", ephemeral=True, sequence=True))
        client.set(held[-1], b"owner")
        if len(held) > 1:
            client.delete(held.pop(0))
        zookeeper.put({"/other": "changed"})

    zookeeper.server.before((Op.GET_DATA, Op.GET_CHILDREN2, Op.EXISTS), hand_over, times=ALWAYS)
    assert (dumped(zookeeper).items() >= START.items(), reads(zookeeper)) == (True, 1)
    midway(zookeeper, lambda: client.create("/bank/a/job-", sequence=True), ALWAYS)
    assert zookeeper.znoded("dump", "/bank", "--allow-loss", "--directory", tmp_path, "--exclude", "job-*").status == 0


@pytest.mark.parametrize("is_idle", [False, True])
def test_an_old_subtree_or_an_idle_cluster_needs_no_check(zookeeper, is_idle):
    if is_idle:
        zookeeper.put({"/bank/m": ("", "all")})
    else:
        midway(zookeeper, lambda: zookeeper.client.set("/", b"changed"))
    assert (dumped(zookeeper), zookeeper.server.sent(Op.EXISTS)) == (START, [])


def test_a_tree_that_never_rests_is_refused_and_nothing_is_written(zookeeper, tmp_path):
    midway(zookeeper, transfers(zookeeper), ALWAYS)
    (file := tmp_path / "file").write_text("old")
    for number, options in enumerate([(), ("--output", file), ("--allow-loss", "--directory", tmp_path / "new")], 1):
        done = zookeeper.znoded("dump", "/bank", *options)
        assert (done.status, done.out, reads(zookeeper)) == (1, "", number * MAX_READS)
        assert "last at /bank/a" in done.err
    assert (list(tmp_path.iterdir()), file.read_text()) == ([file], "old")
    assert "--allow-inconsistent" in zookeeper.znoded.fails("cp", "-r", "/bank", "/copy")
    assert zookeeper.client.exists("/copy") is None
    assert dumped(zookeeper, "--allow-inconsistent").keys() == START.keys()


def test_a_second_read_replaces_all_of_the_first(zookeeper, tmp_path, monkeypatch):
    monkeypatch.setattr(dump, "MAX_BUFFER_BYTES", 10)
    for options in (), ("--output", tmp_path / "file"):
        zookeeper.put({"/bank/a": "long" * 100})
        midway(zookeeper, transfers(zookeeper))
        text = zookeeper.znoded.ok("dump", "/bank", *options) or options[1].read_text()
        assert {each["path"]: each["value"] for each in json.loads(text)["znodes"]} == zookeeper.state()
