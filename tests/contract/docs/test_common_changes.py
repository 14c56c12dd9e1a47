"""The diffs of docs/internals/common-changes.md apply to the source, and work on a real server."""

import json
import re
import shutil
import subprocess
import sys
import textwrap
from urllib.request import urlopen

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError, QuotaExceededError
from kazoo.security import make_acl

from tests.layout import PACKAGE, ROOT
from znoded.testing import Server

pytestmark = pytest.mark.tier("ci")


SECRET = "a-secret-of-forty-characters-or-so-12345"
CONFIG = {"auth": {"tokens": {"ann": SECRET}}, "limits": {"ephemerals_per_session": 2, "watch_path_bytes": 10}}


def apply_diffs(text, root):
    """A diff names its file in the first line. Its hunks have no line numbers, so each must match in one place."""
    for diff in re.findall(r"(?ms)^ *```diff\n(.*?)^ *```", text):
        head, _, body = textwrap.dedent(diff).partition("\n")
        path = root / head.removeprefix("--- ")
        for hunk in body.split("@@\n"):
            old, new = ("".join(line[1:] + "\n" for line in hunk.splitlines() if line[:1] != sign) for sign in "+-")
            source = path.read_text()
            assert source.count(old) == 1, f"update common-changes.md: {head} does not have exactly one\n{old}"
            path.write_text(source.replace(old, new))


def run_command(root, *arguments):
    """Run the `znoded` command of the source in `root`."""
    command = [sys.executable, "-m", "znoded", *arguments]
    return subprocess.run(command, cwd=root, capture_output=True, text=True, timeout=120)


def test_the_examples_work(tmp_path, monkeypatch):
    shutil.copytree(PACKAGE, tmp_path / "znoded")
    apply_diffs((ROOT / "docs/internals/common-changes.md").read_text(), tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    with Server(CONFIG) as server:
        ann, other = clients = KazooClient(server.hosts, auth_data=[("token", SECRET)]), KazooClient(server.hosts)
        try:
            for client in clients:
                client.start(timeout=60)
            ann.create("/ann", acl=[make_acl("token", "ann", all=True)])
            assert ann.get("/ann")[0] == b""
            with pytest.raises(NoAuthError):
                other.get("/ann")

            for name in ("/e1", "/e2"):
                ann.create(name, ephemeral=True)
            with pytest.raises(QuotaExceededError):
                ann.create("/e3", ephemeral=True)
            other.create("/a-long-name", ephemeral=True)

            ann.get("/e1", watch=lambda event: None)
            with pytest.raises(QuotaExceededError):
                ann.get("/a-long-name", watch=lambda event: None)

            with urlopen(f"{server.admin_url}/znode/count?path=/") as response:
                assert json.load(response)["count"] == 5
            assert "zk_acl_znodes\t2" in ann.command(b"mntr")

            assert run_command(tmp_path, "count", "--hosts", server.hosts).stdout == "5\n"
            refused = run_command(tmp_path, "count", "/ann", "--hosts", server.hosts)
            assert (refused.returncode, refused.stderr.count("\n")) == (1, 1)
            assert "permission denied" in refused.stderr
            assert re.search(r"count +Count the children of a znode", run_command(tmp_path, "--help").stdout)
        finally:
            for client in clients:
                client.stop()
                client.close()
