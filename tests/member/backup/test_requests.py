"""Backups on request: where a copy goes, the room that it needs, downloads, refusals and metrics."""

import errno
import io
import os
import shutil
from contextlib import closing
from datetime import datetime, timedelta
from types import SimpleNamespace

import pytest
from twisted.internet.defer import ensureDeferred
from twisted.web.test.requesthelper import DummyRequest

from tests.member.backup.member import CLUSTER_ID, INDEX, START_S, TERM, ZXID
from tests.support.inline_reactor import result_of
from tests.support.naming import Naming
from znoded import __version__
from znoded.member.backup import backups
from znoded.member.backup.routes import Backup
from znoded.net.http.errors import RouteError
from znoded.tree.tables import META
from znoded.zab_raft.errors import BackupExists, CheckpointFailed
from znoded.zab_raft.replica.checkpoints.archive import ArchiveReader, ArchiveWriter

OPERATOR, CLIENT = (SimpleNamespace(is_operator=each, is_serializable=False) for each in (True, False))
RESCUER = SimpleNamespace(is_operator=True, is_serializable=True)
FAILURES, DONE_AT, FAILED_AT = "backup_failures", "last_backup_timestamp_seconds", "failed_backup_timestamp_seconds"


class Request(DummyRequest):
    is_gone = False

    def on_gone(self, *_):
        """Its client stays, and is never slow."""

    registerProducer = on_gone


@pytest.fixture
def routes(member):
    return Backup(member.backups)


def received(download):
    request = Request([])
    result_of(download.send(request))
    body = b"".join(request.written)
    assert request.responseHeaders.getRawHeaders("content-length") == [str(len(body))]
    return body


def refusal_of(answer):
    with pytest.raises(RouteError) as raised:
        result_of(answer)
    return raised.value.status, raised.value.body


@pytest.mark.parametrize("code", [None, errno.EROFS, errno.EACCES, errno.EPERM])
def test_a_copy_is_named_by_its_zxid_and_goes_inside_only_if_the_parent_is_read_only(member, routes, code):
    member.read_only, synced = code, []
    member.directory.files.sync_directory = synced.append
    path = f"{member.path}{'/backups/' if code else '.'}backup-7a1"
    assert result_of(routes.copy(OPERATOR)) == {"path": path, "error": None}
    assert (os.path.isdir(path), member.logged("info")) == (True, [Naming(path)])
    assert not code or str(member.path) in synced


def test_a_full_disk_is_no_reason_to_copy_into_the_data_directory(member, routes):
    member.read_only = errno.ENOSPC
    assert refusal_of(routes.copy(OPERATOR))[0] == 500
    assert os.listdir(member.path) == ["state"]


@pytest.mark.parametrize(("caller", "is_inside"), [(CLIENT, False), (CLIENT, True), (OPERATOR, True)])
def test_a_copy_needs_twice_its_size_and_for_a_client_that_of_earlier_copies(
    member, routes, monkeypatch, caller, is_inside
):
    member.read_only = errno.EROFS if is_inside else None
    for _ in range(3):
        folder = os.path.dirname(result_of(routes.copy(OPERATOR))["path"])
        member.tree.zxid += 1
    size_bytes = (member.path / "state/data.mdb").stat().st_size
    needed_bytes = 2 * size_bytes + (3 * (size_bytes + 65_536) if caller is CLIENT else 0)
    free = {folder: needed_bytes - 1}
    monkeypatch.setattr(shutil, "disk_usage", lambda path: SimpleNamespace(free=free.get(path, 0)))
    if is_inside:
        monkeypatch.setattr(os, "access", lambda path, mode: (path, mode) != (str(member.path.parent), os.W_OK))
    body = {"error": Naming(folder, needed_bytes, "znoded backup"), "code": "no_room", "path": None}
    assert refusal_of(routes.copy(caller)) == (507, body)
    free[folder] += 1
    assert os.path.isdir(result_of(routes.copy(caller))["path"])


def test_only_a_client_is_limited_in_the_number_of_copies(member, routes, monkeypatch):
    monkeypatch.setattr(backups, "MAX_COPIES", 3)
    for _ in range(3):
        result_of(routes.copy(CLIENT))
        member.tree.zxid += 1
    assert refusal_of(routes.copy(CLIENT))[1]["error"] == Naming(member.path.parent, 3, "znoded backup")
    monkeypatch.setattr(shutil, "disk_usage", lambda _path: SimpleNamespace(free=0))
    assert os.path.isdir(result_of(routes.copy(OPERATOR))["path"])
    member.tree.zxid += 1
    assert os.path.isdir(result_of(member.backups.to_directory()))


@pytest.mark.parametrize(
    ("name", "value", "status", "code"),
    [
        ("has_joined", False, 503, "unavailable"),
        ("applied_index", 0, 503, "unavailable"),
        ("error", BackupExists("cause"), 409, "conflict"),
        ("error", CheckpointFailed("cause"), 500, "backup_failed"),
        ("error", OSError("cause"), 500, "backup_failed"),
    ],
)
def test_a_failure_is_answered_logged_and_counted_and_holds_no_download(member, routes, name, value, status, code):
    setattr(member, name, value)
    cause = Naming("cause") if name == "error" else Naming()
    assert refusal_of(routes.copy(OPERATOR)) == (status, {"error": cause, "code": code, "path": None})
    for _ in range(3):
        assert refusal_of(routes.download(OPERATOR)) == (status, {"error": cause, "code": code})
    assert (member.metrics(), member.logged("error")) == ({FAILURES: 4, FAILED_AT: START_S}, [cause] * 4)


def test_a_success_ends_the_alert_of_a_failure_and_its_time_never_goes_back(member, routes):
    assert member.metrics() == {FAILURES: 0}
    result_of(routes.copy(OPERATOR))
    member.clock.advance(7)
    refusal_of(routes.copy(OPERATOR))
    member.backups.note_existing(START_S - 5)
    assert member.metrics() == {FAILURES: 1, DONE_AT: START_S, FAILED_AT: START_S + 7}
    assert [each.unit for each in member.backups.metrics()] == ["backups", *["seconds since 1970"] * 2]
    member.clock.advance(4)
    received(result_of(routes.download(OPERATOR)))
    assert member.metrics() == {FAILURES: 1, DONE_AT: START_S + 11}


@pytest.mark.parametrize("is_current", [True, False])
def test_a_download_is_a_whole_archive_that_describes_its_checkpoint(member, routes, is_current):
    member.is_current, member.term, member.tree.zxid = is_current, TERM + 2, ZXID + 9
    body = received(result_of(routes.download(RESCUER)))
    archive = ArchiveReader(io.BytesIO(body).read)
    assert archive.header._replace(created="") == (ZXID, INDEX, TERM, "", __version__, is_current, CLUSTER_ID)
    created = datetime.fromisoformat(archive.header.created)
    assert (created.utcoffset(), created.microsecond) == (timedelta(), 0)
    assert list(archive.chunks())
    assert (member.logged("info"), member.checkpoint.is_being_read) == ([Naming(len(body))], False)


def test_backups_wait_three_seconds_for_a_quorum_one_after_the_other(member):
    member.is_current, made = None, []
    member.backups.to_archive(allows_stale=True).addBoth(made.append)
    member.backups.to_directory(allows_stale=True).addBoth(made.append)
    for seconds, count in ((2.75, 0), (0.25, 1), (2.75, 1), (0.25, 2)):
        member.clock.advance(seconds)
        assert len(made) == count
    for confirm in member.unconfirmed:
        confirm(True)
    made[0].close()
    assert (made[0].header.current, os.path.isdir(made[1])) == (False, True)


@pytest.mark.parametrize("route", [Backup.copy, Backup.download])
@pytest.mark.parametrize("is_current", [False, None])
def test_a_backup_without_a_quorum_is_refused(member, routes, route, is_current):
    member.is_current, files = is_current, set(member.path.parent.rglob("*"))
    answer = ensureDeferred(route(routes, OPERATOR))
    member.clock.pump([0.25] * 12)
    status, body = refusal_of(answer)
    assert (status, body["code"], "--allow-stale" in body["error"]) == (503, "unavailable", True)
    assert (member.metrics()[FAILURES], set(member.path.parent.rglob("*"))) == (1, files)


def test_a_copy_without_a_quorum_is_made_on_request(member, routes):
    member.is_current = False
    assert os.path.isdir(result_of(routes.copy(RESCUER))["path"])


def test_a_backup_waits_for_an_election(member):
    member.is_current = False
    archive = member.backups.to_archive()
    member.clock.pump([0.25] * 11)
    member.is_current = True
    member.clock.advance(0.25)
    with closing(result_of(archive)) as made:
        assert made.header.current


def test_two_downloads_run_at_a_time(routes):
    for _ in range(2):
        running = [result_of(routes.download(OPERATOR)) for _ in range(2)]
        assert refusal_of(routes.download(OPERATOR)) == (429, {"error": Naming(2), "code": "busy"})
        assert all(map(received, running))


def test_a_download_that_breaks_off_is_a_failure(member, routes, monkeypatch):
    def broken(_archive):
        raise CheckpointFailed("cause")

    monkeypatch.setattr(ArchiveWriter, "next", broken)
    sending = result_of(routes.download(OPERATOR)).send(Request([]))
    assert refusal_of(sending) == (500, {"error": "cause", "code": "backup_failed"})
    assert (member.metrics(), member.checkpoint.is_being_read) == ({FAILURES: 1, FAILED_AT: START_S}, False)


def test_a_checkpoint_that_gives_no_archive_is_released(member):
    member.checkpoint.write({META: {b"zxid": None}}, INDEX + 1, TERM)
    with pytest.raises(KeyError):
        result_of(member.backups.to_archive())
    assert not member.checkpoint.is_being_read
