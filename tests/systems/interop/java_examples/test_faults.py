"""FencedMutex and FencedLeader under faults that Java meets in its own way: Curator's retries, interrupts, latches."""

import pytest
from kazoo.security import make_digest_acl

from tests.recipes.proxy import Proxy
from tests.support.waiting import wait_until
from tests.systems.interop.java_examples.holder import LONG_MS, SHORT_MS
from znoded.jute.ops import Op
from znoded.recipes import FencedLock
from znoded.testing import Server

pytestmark = pytest.mark.tier("interop")


@pytest.fixture
def proxy(holder, client, znoded_server):
    """The proxy through which `holder` is connected."""
    client.create("/lock")
    with Proxy(znoded_server.port) as proxy:
        holder.do("connect", proxy.address, LONG_MS)
        assert holder.ask("leader") == "Optional.empty"
        holder.heard.clear()
        yield proxy
        proxy.mend()
        holder.do("close")


def wait_for_znodes(client, count):
    wait_until(lambda: len(client.get_children("/lock")) == count, f"{count} znodes in the queue")


def next_epoch(holder):
    holder.wait_for("^leads ")
    return int(holder.heard[-1].split()[1])


@pytest.mark.parametrize("op", [Op.GET_ACL, Op.MULTI, Op.GET_CHILDREN, Op.EXISTS, Op.GET_DATA], ids=lambda op: op.name)
def test_an_acquire_that_times_out_after_a_lost_reply_leaves_nothing(holder, client, proxy, op):
    with FencedLock(client, "/lock"):
        proxy.lose_answer_to(op)
        assert holder.ask("try", 4) == "false"
        assert proxy.lost_answer.is_set()
        wait_for_znodes(client, 3)
    assert holder.ask("acquire").isdigit()


@pytest.mark.parametrize(("command", "result"), [(["try", 2], "false"), (["interrupted-acquire"], "Interrupted")])
def test_an_acquire_that_ends_without_the_reply_to_its_create_leaves_nothing(holder, client, proxy, command, result):
    proxy.drop_answers(b"fenced-")
    assert holder.ask(*command).startswith(result)
    assert "SUSPENDED" not in holder.heard, "it has waited for the connection to time out"
    wait_for_znodes(client, 3)
    proxy.cut()
    proxy.mend()
    wait_for_znodes(client, 0)


def test_an_acquire_and_a_release_end_in_an_outage(holder, client, proxy):
    assert holder.ask("acquire").isdigit()
    proxy.cut()
    holder.do("release")
    assert (holder.ask("try", 1), holder.ask("try")) == ("false", "false")
    proxy.mend()
    wait_for_znodes(client, 0)


def test_the_standing_follows_a_disconnect_and_a_deletion_but_not_a_release(holder, client, proxy):
    holder.do("on-standing")
    assert holder.ask("acquire").isdigit()
    holder.do("release")
    token = holder.ask("acquire")
    proxy.cut()
    holder.hears("standing JEOPARDY")
    assert holder.ask("standing") == "JEOPARDY"
    proxy.mend()
    assert holder.ask("token") == token
    client.delete(f"/lock/{min(client.get_children('/lock'))}")
    holder.hears("standing LOST")
    wait_for_znodes(client, 0)
    holder.do("release")
    assert [line.split()[1] for line in holder.heard if line.startswith("standing ")] == ["JEOPARDY", "SAFE", "LOST"]


def test_an_idle_lease_outlasts_its_session_timeout_and_is_lost_in_silence(holder, znoded_server):
    with Proxy(znoded_server.port) as proxy:
        holder.do("connect", proxy.address, SHORT_MS)
        holder.do("on-standing")
        token = holder.ask("acquire")
        assert holder.ask("try-stock", SHORT_MS // 1000 + 2) == "false"
        assert holder.ask("token") == token
        proxy.stall()
        holder.wait_for("^standing LOST$")


def test_a_lost_lock_stays_taken_for_its_lock_delay_until_the_release(holder, client, proxy):
    client.create("/zookeeper/lock_delay/lock", b"60000", makepath=True)
    assert holder.ask("acquire").isdigit()
    client.delete(f"/lock/{min(client.get_children('/lock'))}")
    assert holder.ask("token").startswith("LostException")
    wait_until(lambda: [name[:10] for name in client.get_children("/lock")] == ["kept-lost-"] * 2, "the placeholders")
    assert FencedLock(client, "/lock").try_acquire() is None
    assert holder.ask("leader") == "Optional.empty"
    holder.do("release")
    wait_for_znodes(client, 0)


def test_a_guarded_transaction_whose_reply_is_lost_is_applied_once_and_reported_as_unknown(holder, client, proxy):
    client.create("/value")
    assert holder.ask("acquire").isdigit()
    proxy.lose_answer_to(Op.MULTI)
    assert holder.ask("commit", "set:/value").startswith("OutcomeUnknownException")
    proxy.lose_answer_to(Op.GET_ACL)
    holder.do("commit", "create:/value/child")
    assert (client.exists("/value").version, client.get("/value/child")[0]) == (1, b"created")


@pytest.mark.parametrize("fault", ["deleted", "expired"])
def test_an_idle_leader_is_interrupted_at_its_loss_and_queues_again(holder, client, znoded_server, proxy, fault):
    holder.begin("campaign")
    epoch, znode = next_epoch(holder), f"/lock/{max(client.get_children('/lock'))}"
    if fault == "deleted":
        client.delete(znode)
    else:
        znoded_server.expire_session(client.exists(znode).ephemeralOwner)
    assert next_epoch(holder) > epoch
    assert "interrupted LOST" in holder.heard


def test_a_latch_is_refused_and_ends_a_term_but_does_not_fail(holder, client, proxy):
    holder.begin("campaign")
    epoch = next_epoch(holder)
    assert holder.ask("latch") == "latch"
    holder.hears("interrupted LOST")
    assert holder.ask("try", 60).startswith("LeaderLatchException")
    wait_for_znodes(client, 1)
    holder.begin("unlatch")
    assert next_epoch(holder) > epoch


def test_an_observer_goes_on_after_an_outage_a_lost_session_and_a_refusal(holder, client, znoded_server, proxy):
    assert holder.ask("acquire").isdigit()
    session = client.exists(f"/lock/{min(client.get_children('/lock'))}").ephemeralOwner
    holder.do("release")
    holder.do("observe")
    holder.hears("observed Optional.empty")
    proxy.cut()
    znoded_server.expire_session(session)
    client.add_auth("digest", "python:secret")
    with FencedLock(client, "/lock", "python") as lease:
        acl, _ = client.get_acls("/lock")
        client.set_acls("/lock", [make_digest_acl("python", "secret", all=True)])
        proxy.mend()
        assert holder.ask("leader").startswith("NoAuthException")
        client.set_acls("/lock", acl)
        holder.hears(f"observed Optional[python (epoch {lease.token})]")
    assert holder.heard.count("observed Optional.empty") == 1


def test_a_missing_login_is_named_whatever_the_retry_policy(holder):
    with Server(config={"auth": {"require": ["sasl"], "sasl_users": {"alice": "secret"}}}) as server:
        holder.do("connect", server.hosts, LONG_MS)
        assert "login" in holder.ask("acquire")
        assert "login" in holder.ask("leader")
