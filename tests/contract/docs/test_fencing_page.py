"""The examples of docs/develop/fencing.md and locks.md, and those of docs/reference/guards.md that continue them."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.cli.running import connected
from tests.contract.docs.shell_blocks import run_commands
from tests.support.server_process import ROOT, ServerProcess, free_port
from tests.support.waiting import wait_until

DOCS = ROOT / "docs"


@pytest.mark.tier("test", page="develop/locks.md")
def test_the_blocks_run_and_do_what_the_page_says(
    start_server: Callable[..., ServerProcess],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    api = f"127.0.0.1:{free_port()}"
    server = start_server(f'api.listen = "{api}"')
    addresses = {"127.0.0.1:2181": server.address, "127.0.0.1:2380": api}
    monkeypatch.chdir(tmp_path)
    names: dict[str, Any] = {}

    def run(page: Path) -> str:
        text = re.sub(r"127\.0\.0\.1:\d+", lambda shown: addresses[shown[0]], page.read_text())
        for block in re.finditer(r"^```python\n(.*?)^```$", text, re.MULTILINE | re.DOTALL):
            exec(compile("\n" * text[: block.start(1)].count("\n") + block[1], str(page), "exec"), names)
        return capsys.readouterr().out

    try:
        printed = run(DOCS / "develop/locks.md")
        client, database = names["client"], names["database"]
        assert re.fullmatch(r"\d+\nreporting with token \d+\n", printed)
        assert names["lease"].token > int(printed.split()[0])
        assert client.get("/config/leader")[0] == b"worker-7"
        assert database.execute("SELECT balance FROM account").fetchone() == (10,)

        assert re.fullmatch(r"accounts/1 \d+ \d+\n", run(DOCS / "reference/guards.md"))
        assert database.execute("SELECT balance FROM account").fetchone() == (20,)
        assert (tmp_path / "report.csv").exists()
        assert not client.get_children("/locks/accounts/1")
    finally:
        if "database" in names:
            names["database"].close()
        if "client" in names:
            names["client"].stop()
            names["client"].close()


@pytest.mark.tier("test", page="develop/fencing.md")
def test_the_lock_delay_keeps_the_lock_of_an_expired_session(znoded_server) -> None:
    run_commands("develop/fencing.md", znoded_server.hosts)
    with connected(znoded_server.hosts) as holder:
        assert holder.get("/zookeeper/lock_delay/locks/printer")[0] == b"15000"
        holder.Lock("/locks/printer").acquire()
        znoded_server.expire_session(holder)
        wait_until(lambda: [name[:5] for name in holder.get_children("/locks/printer")] == ["kept-"])


@pytest.mark.parametrize(
    ("page", "kinds"),
    [
        ("develop/fencing.md", {"sh"}),
        ("develop/locks.md", {"python"}),
        ("develop/configuration.md", {"sh", "python"}),
        ("reference/guards.md", {"python"}),
        ("reference/locks.md", set()),
        ("reference/discovery.md", set()),
    ],
)
def test_every_block_of_code_is_of_a_kind_that_a_test_runs(page: str, kinds: set[str]) -> None:
    assert set(re.findall(r"^```(\w+)$", (DOCS / page).read_text(), re.MULTILINE)) == kinds
