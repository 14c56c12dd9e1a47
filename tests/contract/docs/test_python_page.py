"""The examples of docs/reference/python.md run, each by itself."""

import re

from tests.cli.running import connected
from tests.support.server_process import ROOT, free_port

PAGE = (ROOT / "docs" / "reference/python.md").read_text()


def test_the_examples_run_and_the_configuration_outlives_the_server(start_server, tmp_path, monkeypatch, capsys):
    api = f"127.0.0.1:{free_port()}"
    server = start_server(f'api.listen = "{api}"')
    monkeypatch.chdir(tmp_path)
    with connected(server.address) as client:
        client.create("/app/config/db/host", b"db-1", makepath=True)
        client.create("/app/config/workers", b"4")
    page = re.sub(r"127\.0\.0\.1:2380\b", api, PAGE.replace("127.0.0.1:2181", server.address))
    lock, config, http = re.findall(r"^```\w*\n(.*?)^```$", page, re.M | re.S)
    for block in (lock, config, http):
        exec(block, {})
    server.kill()
    exec(config, {})
    assert re.fullmatch(r"token \d+\n4 workers\n\d+ \[b'taken by \d+'\]\n4 workers\n", capsys.readouterr().out)
