"""docs/operate/scheduled-backups.md against a real S3 server (MinIO), and its encryption against the real `age`."""

import io
import os
import re
import subprocess
from contextlib import contextmanager, suppress
from types import SimpleNamespace
from urllib.request import urlopen

import boto3
import pytest

from tests.contract.docs.shell_blocks import ShellBlocks
from tests.member.backup.metrics import failures
from tests.migrate.files.clients import connected
from tests.support.server_process import ROOT, ServerProcess, free_port
from tests.support.waiting import wait_until
from znoded.member.backup import s3
from znoded.member.backup.store import backups_among

pytestmark = pytest.mark.tier("interop")


KEY, SECRET = "test-key", "test-secret"


@pytest.fixture
def minio(parts, tmp_path, monkeypatch):
    """Its URL, and a context manager in which it runs."""
    program = parts.program("minio", "conda-forge's minio-server (make interop does)", [str(ROOT / ".cache/tools/bin")])
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", KEY)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    address = f"127.0.0.1:{free_port()}"
    settings = {"MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET, "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}

    def is_ready():
        with suppress(OSError), urlopen(f"http://{address}/minio/health/cluster"):
            return True

    @contextmanager
    def running():
        arguments = [program, "server", "--quiet", "--address", address, str(tmp_path / "s3")]
        with subprocess.Popen(arguments, env=os.environ | settings | {"HOME": str(tmp_path)}) as process:
            try:
                wait_until(is_ready)
                yield
            finally:
                process.kill()

    with running():
        boto3.client("s3", endpoint_url=f"http://{address}").create_bucket(Bucket="backups")
    return f"http://{address}", running


def test_the_page(parts, minio, tmp_path, start_server):
    url, running = minio
    key = tmp_path / "backup.key"
    made = subprocess.run([parts.program("age-keygen", "age"), "-o", key], capture_output=True, text=True, check=True)
    toml = re.search(r"```toml\n(.*?)```", (ROOT / "docs/operate/scheduled-backups.md").read_text(), re.DOTALL)[1]
    toml = re.sub(r"age1\w+", made.stderr.split()[-1], toml).replace("https://s3.example.org", url)
    toml = toml.replace("settings.members.", "")
    store = s3.S3Store("s3://backups/znoded", url)
    with running():
        server = start_server(toml.replace("3600000", "1000").replace("keep = 24", "keep = 2"))
        with connected(server.address) as client:
            zxid = client.create("/kept", include_data=True)[1].czxid
        wait_until(lambda: server.log_path.read_text().count("a backup was written") >= 4)
        wait_until(lambda: len(store.names()) == 2)
        before = backups_among(store.names())
    wait_until(lambda: failures(server))
    with running():
        wait_until(lambda: backups_among(store.names())[-1] > before[-1])
        server.stop()
        restored = ServerProcess(tmp_path)
        places = {"https://s3.example.org": url, "backup.key": key, "/var/lib/znoded/data": restored.data_dir}
        blocks = ShellBlocks("operate/scheduled-backups.md")
        assert "can be restored" in blocks.run("--verify", places)
        blocks.run("znoded restore", places)
        source, size_bytes = store.open(backups_among(store.names())[-1].name)
        plain = subprocess.run(["age", "-d", "-i", key], input=source.read(size_bytes), capture_output=True, check=True)
        assert plain.stdout.startswith(b"znoded backup\n")
    with restored, connected(restored.address) as client:
        assert client.exists("/kept").czxid == zxid


def test_an_upload_of_several_parts_is_whole_and_one_that_fails_leaves_nothing(minio, monkeypatch):
    url, running = minio
    monkeypatch.setattr(s3, "PART_BYTES", 5 << 20)
    store, pieces = s3.S3Store("s3://backups", url), [os.urandom(1 << 20) for _ in range(11)]

    def upload(name, error=None):
        content = io.BytesIO(b"".join(pieces))

        def read(count=-1):
            if error and content.tell() > 5 << 20:
                raise error
            return content.read(count)

        store.put(name, SimpleNamespace(read=read))

    with running():
        upload("whole")
        with pytest.raises(OSError, match="the checkpoint is gone"):
            upload("broken", OSError("the checkpoint is gone"))
        assert store.names() == ["whole"]
        assert not boto3.client("s3", endpoint_url=url).list_multipart_uploads(Bucket="backups").get("Uploads")
        source, size_bytes = store.open("whole")
        assert source.read(size_bytes) == b"".join(pieces)
