"""A stand-in for S3 with the rules that MinIO (tests/systems/interop) does not have, and a member in memory."""

import base64
import hashlib
import os
import socket
import threading
from contextlib import suppress
from functools import cache
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

import boto3
import pytest
from twisted.logger import capturedLogs

from tests.member.backup.member import Member
from znoded.member.backup import backups

#: Each new session would parse the description of S3 again.
shared_session = cache(boto3.Session)


class Bucket(ThreadingHTTPServer):
    """Needs Content-MD5 alone, as with Object Lock, and parts of one size, as R2. It lists one item a page."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.objects, self.unfinished, self.part_sizes = {}, {}, []
        self.regions, self.cuts_downloads = set(), False
        self.answers_uploads = threading.Event()
        self.answers_uploads.set()
        self._connections = []

    def process_request(self, request, address):
        self._connections.append(request)
        super().process_request(request, address)

    def server_close(self):
        """Close the connections that clients keep alive too, so that their threads end."""
        for connection in self._connections:
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        super().server_close()

    def answer(self, method, key, query, body, checksum):
        if key.startswith("/") and key != "/backups":
            return 404, "<Code>NoSuchBucket</Code>"
        if method == "GET":
            return 200, self._listing(query) if query else self.objects[key]
        if method == "PUT":
            self.part_sizes.append(len(body))
            self.answers_uploads.wait()
            if checksum != base64.b64encode(hashlib.md5(body).digest()).decode():
                return 400, "<Code>BadDigest</Code>"
            if "uploadId" in query:
                self.unfinished[key].append(body)
            else:
                self.objects[key] = body
        elif method == "POST" and "uploads" in query:
            self.unfinished[key] = []
            return 200, "<UploadId>1</UploadId>"
        elif method == "POST":
            if len({len(part) for part in self.unfinished[key][:-1]}) > 1:
                return 400, "<Code>InvalidPart</Code>"
            self.objects[key] = b"".join(self.unfinished.pop(key))
        elif method == "DELETE":
            del (self.unfinished if query.get("uploadId") == "1" else self.objects)[key]
        return 200, ""

    def _listing(self, query):
        prefix, after = query.get("prefix", ""), query.get("key-marker") or query.get("continuation-token", "")
        keys = sorted(
            key
            for key in (self.unfinished if "uploads" in query else self.objects)
            if key > after and key.startswith(prefix) and (query.get("delimiter") or "\0") not in key[len(prefix) :]
        )
        item, marker = ("Upload", "NextKeyMarker") if "uploads" in query else ("Contents", "NextContinuationToken")
        page = (f"<{marker}>{key}</{marker}><{item}><Key>{key}</Key><UploadId>1</UploadId></{item}>" for key in keys)
        return f"<IsTruncated>{'true' if keys[1:] else 'false'}</IsTruncated>{next(page, '')}"

    def handle_error(self, *_):
        """A member that stops leaves in the middle of a request."""


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def answer(self):
        url, body = urlsplit(self.path), self.rfile.read(int(self.headers.get("Content-Length", 0)))
        key, query = url.path.removeprefix("/backups/"), dict(parse_qsl(url.query, keep_blank_values=True))
        status, fields = self.server.answer(self.command, key, query, body, self.headers.get("Content-MD5"))
        if any(name.lower().startswith("x-amz-checksum") for name in self.headers):
            status, fields = 400, "<Code>UnknownChecksum</Code>"
        self.server.regions.add(self.headers["Authorization"].split("/")[2])
        tag = "Result" if status == 200 else "Error"
        content = fields if isinstance(fields, bytes) else f"<{tag}>{fields}</{tag}>".encode()
        self.close_connection = self.server.cuts_downloads
        self.send_response(status)
        self.send_header("ETag", '"0"')
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content[:-1] if self.server.cuts_downloads else content)

    do_GET = do_PUT = do_POST = do_DELETE = answer

    def log_message(self, *_):
        """Quiet."""


@pytest.fixture
def bucket(monkeypatch):
    for name in [name for name in os.environ if name.lower().endswith("_proxy") or name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "dummy")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "dummy")
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_CONFIG_FILE", os.devnull)
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", os.devnull)
    monkeypatch.setattr(boto3, "Session", shared_session)
    with Bucket() as bucket:
        monkeypatch.setenv("AWS_ENDPOINT_URL", f"{bucket.url}/default")  # a store that loses its endpoint stays here
        threading.Thread(target=bucket.serve_forever, args=(0.01,), daemon=True).start()
        yield bucket
        bucket.answers_uploads.set()
        bucket.shutdown()


@pytest.fixture
def member(quick_path, monkeypatch):
    with capturedLogs() as events:
        member = Member(quick_path / "data[1]", events)
        monkeypatch.setattr(backups, "time", member)
        yield member
    member.checkpoint.close()
