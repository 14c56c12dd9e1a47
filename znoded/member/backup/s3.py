"""Stores backups in S3-compatible storage with boto3. An upload holds one part at a time in memory."""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cached_property
from typing import Any, BinaryIO

import boto3
from boto3.s3.transfer import TransferConfig
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from znoded.member.backup.store import BackupError, Source, is_of_cell

#: The size of an upload's parts. S3 allows 10,000 parts of at least 5 MiB, so this is enough for 156 GiB.
PART_BYTES = 16 << 20
#: Few retries, since the schedule retries too. No optional checksums, since many stores support only Content-MD5.
_CLIENT = Config(
    connect_timeout=10,
    read_timeout=30,
    retries={"total_max_attempts": 2},
    request_checksum_calculation="when_required",
    response_checksum_validation="when_required",
)


class S3Store:
    """A backup store at s3://BUCKET or s3://BUCKET/PREFIX. It finds credentials in the standard AWS ways."""

    def __init__(self, url: str, endpoint: str | None = None, region: str | None = None) -> None:
        self._bucket, _, prefix = url.removeprefix("s3://").partition("/")
        self._prefix = prefix.rstrip("/") + "/" if prefix else ""
        self._endpoint, self._region = endpoint, region

    def location_of(self, name: str) -> str:
        return f"s3://{self._bucket}/{self._prefix}{name}"

    def names(self) -> list[str]:
        with self._errors(""):
            pages = self._client.get_paginator("list_objects_v2").paginate(
                Bucket=self._bucket, Prefix=self._prefix, Delimiter="/"
            )
            return [item["Key"].removeprefix(self._prefix) for page in pages for item in page.get("Contents", ())]

    def put(self, name: str, content: BinaryIO) -> None:
        """Upload a backup in equal parts, as Cloudflare R2 requires. Uses no threads, which would delay an exit."""
        transfer = TransferConfig(
            multipart_threshold=PART_BYTES,
            multipart_chunksize=PART_BYTES,
            use_threads=False,
            preferred_transfer_client="classic",
        )
        with self._errors(name):
            self._client.upload_fileobj(content, **self._key(name), Config=transfer)

    def open(self, name: str) -> tuple[Source, int]:
        with self._errors(name):
            response = self._client.get_object(**self._key(name))
        return _Download(response["Body"], self.location_of(name)), response["ContentLength"]

    def delete(self, name: str) -> None:
        with self._errors(name):
            self._client.delete_object(**self._key(name))

    def drop_unfinished(self, cell: str) -> None:
        """Abort this cluster's incomplete multipart uploads, ignoring errors.

        The credentials may lack permission to list uploads, and a lifecycle rule on the bucket can remove them instead.
        """
        with suppress(BotoCoreError, ClientError):
            pages = self._client.get_paginator("list_multipart_uploads").paginate(
                Bucket=self._bucket, Prefix=self._prefix
            )
            for upload in [upload for page in pages for upload in page.get("Uploads", ())]:
                name = upload["Key"].removeprefix(self._prefix)
                if is_of_cell(name, cell):
                    self._client.abort_multipart_upload(**self._key(name), UploadId=upload["UploadId"])

    @cached_property
    def _client(self) -> Any:
        try:
            client = boto3.Session().client("s3", endpoint_url=self._endpoint, region_name=self._region, config=_CLIENT)
        except ValueError as error:
            raise BackupError(f"{self.location_of('')}: {error}") from error
        for operation in ("PutObject", "UploadPart"):
            client.meta.events.register(f"before-parameter-build.s3.{operation}", _add_md5)
        return client

    def _key(self, name: str) -> dict[str, str]:
        return {"Bucket": self._bucket, "Key": self._prefix + name}

    @contextmanager
    def _errors(self, name: str) -> Iterator[None]:
        try:
            yield
        except (BotoCoreError, ClientError) as error:
            raise BackupError(f"{self.location_of(name)}: {' '.join(str(error).split())}") from error


def _add_md5(params: dict[str, Any], **_context: object) -> None:
    """Add Content-MD5 to an upload request. The store verifies it, and buckets with Object Lock require a checksum."""
    body = params["Body"]
    params["ContentMD5"] = base64.b64encode(hashlib.md5(body.read(), usedforsecurity=False).digest()).decode()
    body.seek(0)


class _Download:
    def __init__(self, body: Any, location: str) -> None:
        self._body, self._location = body, location

    def read(self, count: int) -> bytes:
        try:
            data: bytes = self._body.read(count)
        except BotoCoreError as error:
            raise BackupError(f"the download of {self._location} broke off: {error}") from error
        return data

    def close(self) -> None:
        self._body.close()
