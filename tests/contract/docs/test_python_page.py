"""The examples of docs/reference/python.md and docs/develop/configuration.md run, each by itself."""

import re

import pytest

from tests.contract.docs.shell_blocks import run_commands
from tests.support.server_process import ROOT, free_port

PAGE = (ROOT / "docs" / "reference/python.md").read_text()


def test_the_examples_of_the_reference_run(start_server, capsys):
    api = f"127.0.0.1:{free_port()}"
    server = start_server(f'api.listen = "{api}"')
    page = re.sub(r"127\.0\.0\.1:2380\b", api, PAGE.replace("127.0.0.1:2181", server.address))
    printed = [
        r"token \d+\n",
        r"begin a request .*\n",
        r"start reminders\nstart invoices\nled in epoch \d+\nNone\n",
        r"\d+ \[b'taken by \d+'\]\n",
    ]
    for block, expected in zip(re.findall(r"^```\w*\n(.*?)^```$", page, re.M | re.S), printed, strict=True):
        exec(block, {})
        assert re.fullmatch(expected, capsys.readouterr().out)


@pytest.mark.tier("test", page="develop/configuration.md")
def test_the_configuration_outlives_the_server(start_server, tmp_path, monkeypatch, capsys):
    server = start_server()
    monkeypatch.chdir(tmp_path)
    run_commands("develop/configuration.md", server.address)
    page = (ROOT / "docs/develop/configuration.md").read_text().replace("127.0.0.1:2181", server.address)
    (config,) = re.findall(r"^```python\n(.*?)^```$", page, re.M | re.S)
    exec(config, {})
    server.kill()
    exec(config, {})
    assert capsys.readouterr().out == "4 workers\n" * 2
