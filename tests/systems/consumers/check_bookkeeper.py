"""BookKeeper keeps its ledgers through failovers, re-replicates those of a killed bookie, and passes 2^31 ids."""

import re
from pathlib import Path

import pytest

from tests.systems.consumers.bookkeeper import LAST_NUMBER, Bookies, FewIdsLeft
from tests.systems.consumers.failovers import leader_killed
from tests.systems.consumers.jvm import java, logging_jars, output_of

pytestmark = pytest.mark.tier("consumers")


SERVER = "org.apache.bookkeeper:bookkeeper-server:4.17.3"
LOAD = Path(__file__).with_name("BookKeeperLoad.java")
KINDS = ("write", "read")


@pytest.fixture
def bookies(service, start, tmp_path):
    with Bookies(start, tmp_path, service.hosts, java(logging_jars(SERVER))) as bookies:
        yield bookies


def test_the_ledgers_of_a_killed_bookie_are_replicated_again(service, bookies):
    bookies.format()
    bookies.start_bookies(3, autoRecoveryDaemonEnabled="true")
    command = [*bookies.java, LOAD, bookies.metadata_uri]
    load, sessions = bookies.start_load(command, KINDS), bookies.bookie_sessions()
    with leader_killed(service, every_s=3) as killed:
        bookies.wait_for(lambda: len(killed) >= 3, "three failovers")
    load.goes_on("the failovers")
    assert bookies.bookie_sessions() == sessions

    lost = bookies.wait_for(lambda: auditor(bookies), "an auditor")
    assert ledgers_on(bookies, lost)
    bookies.kill(lost)
    del sessions[lost]
    # A new leader gives every session its full timeout, so none expires while leaders are killed.
    service.kill_leader()
    service.start()
    bookies.wait_for(lambda: auditor(bookies) in sessions, "another auditor")
    with leader_killed(service, every_s=3):
        bookies.wait_for(lambda: not ledgers_on(bookies, lost), "the ledgers to be replicated again")
        load.goes_on("the recovery")
    load.finish()
    assert bookies.bookie_sessions() == sessions

    bookies.kill(min(sessions))  # the last bookie must have every entry
    output_of([*command, *written_ids(bookies)])


@pytest.mark.parametrize("setup", [FewIdsLeft(unsupervised=0)], ids=["few_ids_left"])
def test_ledger_ids_pass_two_to_the_31(service, bookies):
    bookies.start_bookies(2)
    load = bookies.start_load([*bookies.java, LOAD, bookies.metadata_uri], KINDS)
    assert written_ids(bookies)[0] == FewIdsLeft.FIRST_ID
    while max(written_ids(bookies)) < LAST_NUMBER:
        load.goes_on("a short id")
    service.kill_leader()
    load.goes_on("the first long id and a failover")
    load.finish()
    ids = written_ids(bookies)
    assert ids == sorted(set(ids))


def auditor(bookies):
    """The bookie with the oldest vote."""
    election = "/ledgers/underreplication/auditorelection"
    votes = sorted(bookies.children(election))
    return votes and re.search(r"127\.0\.0\.1:\d+", bookies.data(f"{election}/{votes[0]}").decode())[0]


def ledgers_on(bookies, bookie):
    return [path for path, metadata in bookies.ledgers().items() if bookie.encode() in metadata]


def written_ids(bookies):
    return [int(number) for (number,) in bookies.printed("load", "ledger")]
