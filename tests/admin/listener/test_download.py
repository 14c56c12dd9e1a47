"""A download keeps the pace of its reader, and is closed however it ends."""

from http.client import IncompleteRead
from types import SimpleNamespace

import pytest
from twisted.logger import capturedLogs

from tests.admin.harness import SUPER, Admin, response
from znoded.migrate.live.control import StepRefused
from znoded.migrate.live.routes import Migration


def download(chunks):
    admin = Admin(Migration(SimpleNamespace(snapshot=lambda _zxid: chunks(admin.site))))
    return admin.send("/migration/snapshot?zxid=5", user=SUPER)


def test_a_piece_is_made_when_the_reader_has_taken_the_last():
    made = []

    def chunks(site):
        for piece in b"a", b"b", b"c":
            made.append(piece)
            next(iter(site.open_channels)).pauseProducing()
            yield piece

    client = download(chunks)
    for count in 1, 2, 3:
        assert len(made) == count
        client.channel.resumeProducing()
    assert response(client).read() == b"abc"


def test_nothing_more_is_made_for_a_reader_that_left():
    def chunks(site):
        next(iter(site.open_channels)).pauseProducing()
        yield b"a"
        raise AssertionError("it goes on")

    with capturedLogs() as events:
        download(chunks).drop()
    assert not [event for event in events if "log_failure" in event]


@pytest.mark.parametrize("pieces", [[], [b"a"]])
def test_a_download_that_cannot_go_on_never_looks_complete(pieces):
    def chunks(_site):
        yield from pieces
        raise StepRefused("it has thawed")

    client = download(chunks)
    if pieces:
        with pytest.raises(IncompleteRead):
            response(client).read()
    else:
        assert client.answer() == (409, {"error": "it has thawed", "code": "conflict"})
