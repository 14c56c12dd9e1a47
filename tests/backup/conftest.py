"""A stand-in for S3 with the rules that MinIO (tests/interop) does not have."""

import base64
import hashlib
import os
import socket
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

import pytest


class Bucket(ThreadingHTTPServer):
    """Needs Content-MD5, as with Object Lock, and parts of one size, as R2. It lists one unfinished upload a page."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.objects, self.unfinished, self.part_sizes = {}, {}, []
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
            del self.unfinished[key]
        elif "uploads" in query and (keys := sorted(k for k in self.unfinished if k > query.get("key-marker", ""))):
            return 200, (
                f"<IsTruncated>{'true' if keys[1:] else 'false'}</IsTruncated><NextKeyMarker>{keys[0]}</NextKeyMarker>"
                f"<Upload><Key>{keys[0]}</Key><UploadId>1</UploadId></Upload>"
            )
        return 200, ""

    def handle_error(self, *_):
        """A member that stops leaves in the middle of a request."""


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def answer(self):
        url, body = urlsplit(self.path), self.rfile.read(int(self.headers.get("Content-Length", 0)))
        key, query = url.path.removeprefix("/backups/"), dict(parse_qsl(url.query, keep_blank_values=True))
        status, fields = self.server.answer(self.command, key, query, body, self.headers.get("Content-MD5"))
        xml = (f"<Result>{fields}</Result>" if status == 200 else f"<Error>{fields}</Error>").encode()
        self.send_response(status)
        self.send_header("ETag", '"0"')
        self.send_header("Content-Length", str(len(xml)))
        self.end_headers()
        self.wfile.write(xml)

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
    with Bucket() as bucket:
        threading.Thread(target=bucket.serve_forever, args=(0.01,), daemon=True).start()
        yield bucket
        bucket.answers_uploads.set()
        bucket.shutdown()
