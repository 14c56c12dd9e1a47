"""Backups in a store that is strict about parts and checksums."""

import io
import random
import threading
from contextlib import closing
from types import SimpleNamespace

import pyrage
import pytest

from tests.support.naming import Naming
from znoded.member.backup import age, s3
from znoded.member.backup.store import BackupError, Stored

PART_BYTES = 5 << 20


@pytest.fixture
def store(bucket, monkeypatch):
    monkeypatch.setattr(s3, "PART_BYTES", PART_BYTES)
    return s3.S3Store("s3://backups", bucket.url)


@pytest.mark.tier("units")
@pytest.mark.parametrize(("size_bytes", "parts"), [(100, 1), (PART_BYTES, 1), (PART_BYTES + 1, 2)])
def test_an_upload_is_whole_at_the_edges_of_a_part(bucket, store, size_bytes, parts):
    content = random.Random(0).randbytes(size_bytes)
    store.put("name", io.BytesIO(content))
    assert bucket.objects == {"name": content}
    assert len(bucket.part_sizes) == parts


@pytest.mark.tier("ci")
def test_an_encrypted_upload_has_parts_of_one_size(bucket, store):
    identity, plain = pyrage.x25519.Identity.generate(), random.Random(0).randbytes(2 * PART_BYTES)
    with age.encrypted(io.BytesIO(plain).read, [identity.to_public()]) as content:
        store.put("name", content)
    assert bucket.part_sizes[:-1] == [PART_BYTES] * 2
    assert pyrage.decrypt(bucket.objects["name"], [identity]) == plain


@pytest.mark.tier("ci")
@pytest.mark.parametrize("size_bytes", [100, PART_BYTES + 200_000])
def test_content_that_breaks_off_leaves_nothing(bucket, store, size_bytes):
    plain = io.BytesIO(bytes(size_bytes))

    def read(count):
        if not (data := plain.read(count)):
            raise OSError("the checkpoint is gone")
        return data

    recipients = [pyrage.x25519.Identity.generate().to_public()]
    with age.encrypted(read, recipients) as content, pytest.raises(OSError, match="the checkpoint is gone"):
        store.put("name", content)
    assert not bucket.objects
    assert not bucket.unfinished


def test_a_store_keeps_to_its_prefix_and_reads_every_page(bucket):
    store = s3.S3Store("s3://backups/site/zk/", bucket.url)
    others = dict.fromkeys(("a", "site/zk2", "site/zk/deeper/a"), b"other")
    bucket.objects |= others
    assert store.names() == []
    for name in "abc":
        store.put(name, io.BytesIO(name.encode() * 7))
    store.delete("a")
    assert (store.names(), bucket.objects) == (["b", "c"], others | {"site/zk/b": b"b" * 7, "site/zk/c": b"c" * 7})
    source, size_bytes = store.open("b")
    with closing(source):
        assert (size_bytes, source.read(3), source.read(9)) == (7, b"bbb", b"bbbb")

    first, foreign, last = (Stored(each * 8, 1, time_s, False).name for time_s, each in enumerate("aba"))
    bucket.unfinished = {first: [], **{f"site/zk/{name}": [] for name in (first, foreign, last)}}
    store.drop_unfinished("a" * 8)
    assert list(bucket.unfinished) == [first, f"site/zk/{foreign}"]

    bucket.cuts_downloads = True
    with closing(store.open("c")[0]) as source, pytest.raises(BackupError, match="s3://backups/site/zk/c"):
        list(iter(lambda: source.read(9), b""))


def test_an_error_is_one_line_with_the_place_and_the_cause(bucket):
    store = s3.S3Store("s3://missing", bucket.url)
    for call, place, cause in [
        (store.names, "s3://missing/", "NoSuchBucket"),
        (lambda: store.put("a", io.BytesIO()), "s3://missing/a", "NoSuchBucket"),
        (lambda: store.open("b"), "s3://missing/b", "NoSuchBucket"),
        (lambda: store.delete("c"), "s3://missing/c", "NoSuchBucket"),
        (lambda: store.delete(""), "s3://missing/", "Key"),
        (s3.S3Store("s3://backups/zk", "no url").names, "s3://backups/zk/", "no url"),
    ]:
        with pytest.raises(BackupError) as raised:
            call()
        assert str(raised.value).splitlines() == [Naming(place, cause)]
    store.drop_unfinished("a" * 8)


def test_a_stream_is_uploaded_in_parts_by_the_calling_thread(bucket, store):
    content, threads = io.BytesIO(bytes(PART_BYTES) + b"end"), set()

    def read(count):
        threads.add(threading.current_thread())
        return content.read(count)

    store.put("name", SimpleNamespace(read=read))
    assert (bucket.part_sizes, threads) == ([PART_BYTES, 3], {threading.current_thread()})
    assert bucket.objects == {"name": content.getvalue()}
