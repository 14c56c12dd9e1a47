"""FencedMutex and FencedLeader: whom they exclude, and when a token is refused."""

import pytest
from kazoo.security import make_digest_acl

from tests.recipes.proxy import Proxy
from tests.support.waiting import wait_until
from tests.systems.interop.java_examples.holder import LONG_MS, SHORT_MS
from tests.systems.interop.java_examples.module import run_tests_on_znoded
from znoded.jute.ops import Op
from znoded.recipes import FencedElection, FencedLock, FencedReadLock

pytestmark = pytest.mark.tier("interop")


#: ZooKeeper's client 3.6.0 often resumes a session that Curator gave up, also on a ZooKeeper server.
CURATOR_CAN_GIVE_UP = pytest.mark.parametrize("variant", ["newest"], indirect=True)


def only_contender(client):
    name, _, _ = sorted(client.get_children("/lock"))
    return f"/lock/{name}"


@pytest.mark.parametrize(
    ("chroot", "namespace", "facade", "path"),
    [
        ("", [], None, "/lock"),
        ("/root", ["a/b"], None, "/root/a/b/lock"),
        ("", ["a"], "b", "/b/lock"),
    ],
)
def test_java_and_python_take_turns_with_rising_tokens(holder, client, znoded_server, chroot, namespace, facade, path):
    client.ensure_path(f"{path}/0-no-contender")
    holder.do("connect", znoded_server.hosts + chroot, LONG_MS, *namespace)
    if facade is not None:
        holder.do("namespace", facade)
    tokens = []
    for lock in FencedLock(client, path), FencedReadLock(client, path):
        with lock as lease:
            tokens.append(lease.token)
            assert holder.ask("try") == "false"
            holder.begin("acquire")
            wait_until(lambda: len(client.get_children(path)) == 7, "the waiter")
        tokens.append(int(holder.result()))
        assert lock.try_acquire() is None
        holder.do("release")
    assert tokens == sorted(set(tokens))


@pytest.mark.parametrize("is_admin", [True, False])
def test_java_and_python_give_their_znodes_the_same_acl(holder, client, znoded_server, is_admin):
    acl = [
        make_digest_acl("python", "secret", all=True),
        make_digest_acl("java", "secret", read=True, write=True, create=True, delete=True, admin=is_admin),
    ]
    client.add_auth("digest", "python:secret")
    client.create("/root", acl=acl)
    holder.do("connect", f"{znoded_server.hosts}/root", LONG_MS, "a/b")
    holder.do("login", "java:secret")
    with FencedLock(client, "/root/python"):
        assert holder.ask("acquire").isdigit()
        locks = "/root/python", "/root/a/b/lock"
        znodes = [f"{lock}/{name}" for lock in locks for name in client.get_children(lock)]
        assert [client.get_acls(path)[0] for path in ("/root/a", "/root/a/b", *locks, *znodes)] == [acl] * 10


def test_the_plain_locks_of_kazoo_and_curator_share_the_path(holder, client, znoded_server):
    holder.do("connect", znoded_server.hosts, LONG_MS)
    with (lock := client.Lock("/lock")):
        assert holder.ask("try") == "false"
    assert (holder.ask("try"), holder.ask("try-stock"), lock.acquire(blocking=False)) == ("true", "false", False)
    holder.do("release")
    assert (holder.ask("try-stock"), holder.ask("try")) == ("true", "false")


def test_a_token_lasts_from_the_first_acquire_to_the_last_release(holder, znoded_server):
    holder.do("connect", znoded_server.hosts, LONG_MS)
    assert "has not acquired" in holder.ask("token")
    token = int(holder.ask("acquire"))
    assert int(holder.ask("acquire")) == token
    holder.do("release")
    assert int(holder.ask("token")) == int(holder.ask("lease-elsewhere")) == token
    assert "has not acquired" in holder.ask("token-elsewhere")
    holder.do("release")
    assert "has not acquired" in holder.ask("token")
    assert holder.ask("try") == "true"
    assert "it was released" in holder.ask("lease-elsewhere")


@pytest.mark.parametrize("fault", ["deleted", "extra deleted", "recreated", "expired"])
def test_a_lost_lock_has_no_token_until_it_is_acquired_anew(holder, client, znoded_server, fault):
    holder.do("connect", znoded_server.hosts, LONG_MS)
    token, znode = int(holder.ask("acquire")), only_contender(client)
    names = client.get_children("/lock")
    if fault == "expired":
        znoded_server.expire_session(client.exists(znode).ephemeralOwner)
    elif fault == "extra deleted":
        client.delete(f"/lock/{max(names)}")
    else:
        with client.transaction() as transaction:
            for name in names:
                transaction.delete(f"/lock/{name}")
                if fault == "recreated":
                    transaction.create(f"/lock/{name}", ephemeral=True)
    for command in "token", "acquire", "lease-elsewhere":
        assert holder.ask(command).startswith("LostException")
    holder.do("release")
    holder.do("release")
    assert int(holder.ask("acquire")) > token


@pytest.mark.parametrize("command", ["acquire", "release"])
def test_a_transaction_whose_reply_is_lost_leaves_no_znodes(holder, client, znoded_server, command):
    client.create("/lock")
    with Proxy(znoded_server.port) as proxy:
        holder.do("connect", proxy.address, LONG_MS)
        assert holder.ask("acquire").isdigit()
        if command == "acquire":
            holder.do("release")
        proxy.lose_answer_to(Op.MULTI)
        assert "Exception" not in holder.ask(command)
        assert proxy.lost_answer.is_set()
        wait_until(lambda: len(client.get_children("/lock")) == (3 if command == "acquire" else 0), "the clean-up")
        holder.do("close")


def test_it_answers_as_an_interprocessmutex_does(holder, client, znoded_server):
    holder.do("connect", znoded_server.hosts, LONG_MS)
    holder.do("revocable")
    assert holder.ask("participants") == "false []"
    assert holder.ask("acquire").isdigit()
    own, waiter = only_contender(client), client.create("/lock/0-lock-", ephemeral=True, sequence=True)
    assert holder.ask("participants") == f"true [{own}, {waiter}]"
    client.set(own, b"__REVOKE__")
    holder.wait_for("^revoked true$")


def test_a_missing_chroot_is_named_whatever_the_retry_policy(holder, client, znoded_server):
    holder.do("connect", f"{znoded_server.hosts}/company/billing", LONG_MS)
    for command in "acquire", "try":
        assert "the chroot of" in holder.ask(command)
    client.create("/company/billing", makepath=True)
    assert holder.ask("acquire").isdigit()


def test_a_waiter_whose_lock_is_deleted_queues_again(holder, client, znoded_server):
    holder.do("connect", znoded_server.hosts, LONG_MS)
    client.create("/lock/lock-", ephemeral=True, sequence=True, makepath=True)
    holder.begin("acquire")
    wait_until(lambda: len(client.get_children("/lock")) == 4, "the waiter")
    with client.transaction() as transaction:
        for path in (*(f"/lock/{name}" for name in client.get_children("/lock")), "/lock"):
            transaction.delete(path)
    assert holder.result().isdigit()


def test_a_token_waits_through_a_short_outage(holder, znoded_server):
    holder.do("connect", znoded_server.hosts, LONG_MS)
    token = int(holder.ask("acquire"))
    znoded_server.kill()
    holder.wait_for("^SUSPENDED$")
    holder.begin("token")
    znoded_server.start()
    assert int(holder.result()) == token


def test_a_holder_that_is_cut_off_in_silence_gets_no_token(holder, znoded_server):
    with Proxy(znoded_server.port) as proxy:
        holder.do("connect", proxy.address, SHORT_MS)
        assert holder.ask("acquire").isdigit()
        proxy.stall()
        assert holder.ask("token").startswith("LostException")


@CURATOR_CAN_GIVE_UP
def test_the_znode_of_a_session_that_curator_gave_up_gives_no_token(holder, znoded_server):
    holder.do("connect", znoded_server.hosts, SHORT_MS)
    assert holder.ask("acquire").isdigit()
    znoded_server.kill()
    holder.wait_for("^LOST$")
    znoded_server.start()
    holder.wait_for("^RECONNECTED$")
    assert holder.ask("token").startswith("LostException")


@CURATOR_CAN_GIVE_UP
def test_a_waiter_queues_again_after_curator_gave_its_session_up(holder, client, znoded_server):
    holder.do("connect", znoded_server.hosts, SHORT_MS)
    blocker = client.create("/lock/lock-", ephemeral=True, sequence=True, makepath=True)
    holder.begin("acquire")
    wait_until(lambda: len(client.get_children("/lock")) == 4, "the waiter")
    abandoned = client.exists("/lock").pzxid
    znoded_server.kill()
    holder.wait_for("^LOST$")
    znoded_server.start()
    wait_until(lambda: client.connected, "Kazoo")
    client.delete(blocker)
    assert int(holder.result()) > abandoned


def test_a_leader_follows_python_returns_after_a_loss_and_resigns(holder, client, znoded_server):
    def next_epoch():
        holder.wait_for("^leads ")
        return int(holder.heard[-1].split()[1])

    def lead_while_java_waits(lease):
        for command, znodes in ("campaign", 6), ("resign", 3), ("campaign", 6):
            holder.do(command)
            wait_until(lambda znodes=znodes: len(client.get_children("/lock")) == znodes, command)
        return lease.token

    client.create("/lock")
    holder.do("connect", znoded_server.hosts, LONG_MS)
    election = FencedElection(client, "/lock", "python")
    first, second = election.run(lead_while_java_waits), next_epoch()
    assert tuple(election.leader()) == ("java", second)
    znoded_server.expire_session(client.exists(only_contender(client)).ephemeralOwner)
    assert first < second < next_epoch()
    holder.do("resign")
    assert election.leader() is None


@pytest.mark.parametrize("name", ["InheritanceOnZnodedTest", "ClusterFaultsTest"])
def test_the_junit_tests_on_znoded_pass(parts, tmp_path, name):
    report = run_tests_on_znoded(parts, tmp_path, name)
    assert (int(report.get("tests")) > 0, report.get("skipped")) == (True, "0")
