"""Uploads to a store that is strict about parts and checksums."""

import io
import random

import pyrage
import pytest

from znoded.backup import age, s3
from znoded.backup.store import Stored

PART_BYTES = 5 << 20


@pytest.fixture
def store(bucket, monkeypatch):
    monkeypatch.setattr(s3, "PART_BYTES", PART_BYTES)
    return s3.S3Store("s3://backups", bucket.url)


@pytest.mark.parametrize(("size_bytes", "parts"), [(100, 1), (PART_BYTES, 1), (PART_BYTES + 1, 2)])
def test_an_upload_is_whole_at_the_edges_of_a_part(bucket, store, size_bytes, parts):
    content = random.Random(0).randbytes(size_bytes)
    store.put("name", io.BytesIO(content))
    assert bucket.objects == {"name": content}
    assert len(bucket.part_sizes) == parts


def test_an_encrypted_upload_has_parts_of_one_size(bucket, store):
    identity, plain = pyrage.x25519.Identity.generate(), random.Random(0).randbytes(2 * PART_BYTES)
    with age.encrypted(io.BytesIO(plain).read, [identity.to_public()]) as content:
        store.put("name", content)
    assert bucket.part_sizes[:-1] == [PART_BYTES] * 2
    assert pyrage.decrypt(bucket.objects["name"], [identity]) == plain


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


def test_unfinished_uploads_of_this_cluster_are_dropped_from_every_page(bucket, store):
    other = Stored("b" * 8, 1, 2, False).name
    bucket.unfinished = {name: [] for name in [other, *(Stored("a" * 8, 1, time_s, False).name for time_s in (1, 3))]}
    store.drop_unfinished("a" * 8)
    assert list(bucket.unfinished) == [other]
