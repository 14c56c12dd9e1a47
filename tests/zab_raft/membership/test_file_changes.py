"""Which edits of the configuration files change the membership."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from znoded.zab_raft.errors import DirectoryError
from znoded.zab_raft.membership.file_changes import FileReport, decide, differences
from znoded.zab_raft.membership.file_record import FileRecord, decode_report, encode_report, next_report
from znoded.zab_raft.membership.server_lines import Member, Role, parse_server
from znoded.zab_raft.storage.files import Files


def file(*numbers, site="a", observers=(), wildcard=None):
    def line(number):
        host = "0.0.0.0" if number == wildcard else f"{site}{number}"
        return Member(number, f"{host}:2888", f"{host}:2181", Role.LEARNER if number in observers else Role.VOTER)

    return {number: line(number) for number in numbers}


THREE, FIVE = file(1, 2, 3), file(1, 2, 3, 4, 5)


class Cluster:
    """A membership and the members' reports. Every change that is decided is made at once."""

    def __init__(self, members, reconfig=False, files=None):
        self.members, self.version, self.reconfig = members, 1, reconfig
        self.reports = {number: next_report(None, (files or {}).get(number, members), 1) for number in members}

    def restart(self, numbers, new_file=None):
        for number in numbers:
            last = self.reports.get(number)
            self.reports[number] = next_report(last, new_file or last.members, self.version)
            if wish := self.decision():
                self.change(wish)

    def decision(self):
        voters = {number for number, member in self.members.items() if member.role is Role.VOTER}
        reports = {number: report for number, report in self.reports.items() if number in self.members}
        return decide(self.members, voters, self.version, reports, self.reconfig)

    def change(self, members):
        self.members, self.version = members, self.version + 1


@pytest.mark.parametrize(
    "new", [FIVE, file(1, 2), file(1, 2, 4), file(1, 2, 3, observers=[3]), file(1, 2, 3, site="b"), file(0, 1, 2)]
)
def test_a_change_is_made_when_a_majority_has_the_edit(new):
    cluster = Cluster(THREE)
    cluster.restart([1], new)
    assert cluster.members == THREE
    cluster.restart([2], new)
    assert cluster.members == new
    cluster.restart([1], THREE)  # with member 3, which never had the edit, a majority has the old file
    assert (cluster.members, cluster.version) == (new, 2)


def test_five_shrink_to_one_in_steps():
    cluster = Cluster(FIVE)
    for numbers in ((1, 2, 3), (1, 2), (1,)):
        cluster.restart(numbers, file(*numbers))
        assert cluster.members == file(*numbers)


def test_one_file_does_not_evict_a_majority():
    cluster = Cluster(THREE)
    for number in THREE:
        cluster.restart([number], file(number))
    assert cluster.members == THREE


def test_a_member_that_missed_a_change_agrees_to_the_change_back():
    cluster = Cluster(THREE)
    cluster.restart([4, 5, 1, 2], FIVE)
    cluster.restart([1, 2], THREE)
    assert cluster.members == THREE


def test_an_edit_leaves_alone_what_a_command_changed():
    cluster = Cluster(THREE)
    cluster.change(file(1, 2, 3, 9))
    cluster.restart([1, 2, 3], FIVE)
    assert cluster.members == file(1, 2, 3, 4, 5, 9)


def test_an_edit_expires_with_the_next_change():
    cluster = Cluster(THREE)
    cluster.restart([1, 2, 3], FIVE)
    cluster.change(THREE)
    cluster.restart([1, 2, 3])
    assert cluster.members == THREE


def test_with_reconfig_enabled_files_change_only_addresses_that_are_in_use():
    cluster = Cluster(THREE, reconfig=True)
    cluster.restart([1, 2, 3], FIVE)
    cluster.restart([1, 2], file(1, 2, 3, site="b"))
    assert cluster.members == THREE
    cluster.restart([3], file(1, 2, 3, site="b"))
    assert cluster.members == file(1, 2, 3, site="b")


@pytest.mark.parametrize(("numbers", "site"), [((1, 2, 3), "b"), ((1, 2, 3, 4, 5), "a")])
def test_a_wildcard_own_host_is_taken_from_the_other_files(numbers, site):
    cluster = Cluster(THREE, files={number: file(1, 2, 3, wildcard=number) for number in THREE})
    for number in (1, 2):
        cluster.restart([number], file(*numbers, site=site, wildcard=number))
    assert cluster.members == file(*numbers, site=site)


def test_a_founder_with_a_wildcard_host_is_named_by_those_that_join():
    cluster = Cluster(file(1, wildcard=1))
    cluster.restart([1], file(1, 2, 3, wildcard=1))
    cluster.restart([2], file(1, 2, 3, wildcard=2))
    assert cluster.members == THREE


def test_spelling_is_no_difference():
    member = Member(1, "ZK1:2888", "0.0.0.0:2181", election_port=4000)
    for client in ("zk1:2181", ""):
        assert differences({1: Member(1, "zk1:2888", client)}, {1: member}) == []
    assert differences({1: replace(member, client="zk1:2182")}, {1: member}) == [1]


numbers = st.integers(0, 4)
files = st.builds(
    lambda listed, site, observers: file(*listed, site=site, observers=observers - {min(listed)}),
    st.sets(numbers, min_size=1),
    st.sampled_from("ab"),
    st.sets(numbers, max_size=1),
)
#: A member restarts with a file; without a member, a command sets the membership.
histories = st.lists(st.tuples(st.lists(numbers, max_size=4), files), max_size=8)


def after(history, reconfig):
    cluster = Cluster(THREE, reconfig)
    for restarted, members in history:
        if not restarted:
            cluster.change(members)
        cluster.restart([number for number in restarted if number in members], members)
    return cluster


@pytest.mark.tier("ci")
@given(histories, st.booleans(), st.lists(numbers))
def test_restarts_with_unchanged_files_change_nothing(history, reconfig, restarted):
    cluster = after(history, reconfig)
    version = cluster.version
    assert cluster.decision() is None
    cluster.restart([number for number in restarted if number in cluster.reports])
    assert cluster.version == version


@pytest.mark.tier("ci")
@given(histories, st.booleans(), files, st.sampled_from([1, 2, 3]), files)
def test_no_single_file_undoes_a_change(history, reconfig, other, number, stale):
    cluster = after(history, reconfig)
    cluster.change(other | THREE)
    cluster.restart([number], stale | {number: THREE[number]})
    assert cluster.members == other | THREE


@given(files, st.permutations([1, 2, 3]), st.booleans())
def test_a_rolling_restart_in_any_order_makes_one_change(new, order, has_wildcards):
    if len(new.keys() & THREE.keys()) < 2:
        new = new | file(1, 2)

    def written(members, number):
        own = replace(members[number], peer="0.0.0.0:2888", client="0.0.0.0:2181")
        return members | {number: own} if has_wildcards else members

    cluster = Cluster(THREE, files={number: written(THREE, number) for number in THREE})
    for number in order:
        if number in new:
            cluster.restart([number], written(new, number))
    assert (cluster.members, cluster.version) == (new, 1 + (new != THREE))


@given(files, st.frozensets(numbers), st.integers(0, 2**63 - 1))
def test_a_report_survives_encoding(members, edited, version):
    decoded = decode_report(encode_report(FileReport(members, edited, version)))
    assert (differences(decoded.members, members), decoded.edited, decoded.version) == ([], edited, version)


def test_the_record_is_stored_and_damage_is_noticed(tmp_path: Path):
    record = FileRecord(str(tmp_path))
    assert record.read() is None
    record.write(FileReport(THREE, frozenset({2}), 7))
    assert record.read().edited == {2}
    path = tmp_path / "configured"
    path.write_bytes(path.read_bytes().replace(b"edited 2", b"edited 3"))
    with pytest.raises(DirectoryError, match="corrupt"):
        record.read()


def test_a_record_is_written_only_when_it_says_something_new(tmp_path):
    files = Mock(wraps=Files())
    record = FileRecord(str(tmp_path), files)
    one, two = ({1: parse_server(1, f"{host}:2888:3888")} for host in ("one", "two"))
    for members, edited, version, is_written in [
        (one, (), 0, True),
        (one, (), 7, False),
        (two, (), 7, True),
        (two, (1,), 7, True),
        (two, (1,), 7, False),
        (two, (1,), 8, True),
        (two, (), 8, True),
    ]:
        files.reset_mock()
        record.write(FileReport(members, frozenset(edited), version))
        assert files.replace.called is is_written
