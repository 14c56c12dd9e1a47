"""The API's streams in Chromium behind nginx, as docs/reference/http-api.md shows, with a shorter read timeout."""

from __future__ import annotations

import asyncio
import json
import re
import socket
import subprocess
import urllib.request

import pytest

from tests.process.twistd import TIMEOUT_S, loopback
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ROOT, free_port
from tests.support.waiting import wait_until
from znoded.client.asyncio_io import asyncio_client

pytestmark = pytest.mark.tier("interop")


EXAMPLE = re.search(r"```nginx\n(.*?)```", (ROOT / "docs" / "reference/http-api.md").read_text(), re.DOTALL)[1]
#: Stricter than nginx's default of 60 s, so that the test need not wait that long.
READ_TIMEOUT_S = 25
WATCH = """() => {
    window.seen = [];
    window.progress = 0;
    const source = new EventSource("/v1/watch?key=/browser&with_text=true");
    source.addEventListener("progress", () => window.progress++);
    source.addEventListener("events", (line) => window.seen.push(JSON.parse(line.data).events[0].text));
}"""


@pytest.fixture
def api_ports():
    return [free_port() for _ in range(3)]


@pytest.fixture
def nginx(parts):
    return parts.program("nginx", "nginx-light", ["/usr/sbin"])


@pytest.fixture
def cell(nginx, tmp_path, api_ports):
    with CellProcesses(tmp_path, lambda number: f'[api]\nlisten = "{loopback(api_ports[number - 1])}"\n') as cell:
        yield cell


@pytest.fixture
def url(nginx, cell, api_ports, tmp_path):
    """nginx in front of members 1 and 2."""
    ports = {"8000": free_port(), "2380": api_ports[0], "2381": api_ports[1]}
    example = re.sub("|".join(ports), lambda found: str(ports[found[0]]), EXAMPLE)
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    folders = "".join(f"{kind}_temp_path {tmp_path}/{kind};" for kind in kinds)
    (tmp_path / "nginx.conf").write_text(
        f"daemon off; master_process off; pid {tmp_path}/nginx.pid; error_log stderr; events {{}}\n"
        f"http {{ access_log off; proxy_read_timeout {READ_TIMEOUT_S}s; {folders}\n{example} }}"
    )
    with subprocess.Popen([nginx, "-e", "stderr", "-p", tmp_path, "-c", tmp_path / "nginx.conf"]) as process:
        try:
            wait_until(lambda: socket.create_connection(("127.0.0.1", ports["8000"])).close() is None, ignoring=OSError)
            yield f"http://127.0.0.1:{ports['8000']}"
        finally:
            process.kill()


def post(url, path, fields):
    request = urllib.request.Request(f"{url}/v1/{path}", json.dumps(fields).encode())
    request.add_header("Content-Type", "application/json")
    with urllib.request.urlopen(request, timeout=TIMEOUT_S) as response:
        return json.load(response)


def put(url, key, text):
    post(url, "txn", {"then": [{"op": "put", "key": key, "text": text}]})


def test_an_idle_stream_outlasts_the_read_timeout_and_is_not_buffered(url):
    with urllib.request.urlopen(f"{url}/v1/watch?key=/idle&with_text=true", timeout=TIMEOUT_S) as stream:
        lines = map(json.loads, stream)
        for _ in range(2 + READ_TIMEOUT_S // 10 + 1):  # one at once, then one every 10 s
            assert next(lines)["type"] == "progress"
        put(url, "/idle", "blue")
        assert next(line for line in lines if line["type"] == "events")["events"][0]["text"] == "blue"


def test_the_client_multiplexes_through_it(url):
    async def main():
        async with asyncio_client(url.removeprefix("http://"), max_plain_waits=1) as client:
            watches = [client.watch(key="/a") for _ in range(3)]
            for watch in watches:
                await anext(watch)
            revision = await client.put("/a", b"")
            for watch in watches:
                assert (await anext(line async for line in watch if hasattr(line, "events"))).revision == revision

    asyncio.run(asyncio.wait_for(main(), TIMEOUT_S))


def test_a_browser_resumes_at_another_member_and_misses_nothing(browser, url, cell, api_ports):
    third = f"http://127.0.0.1:{api_ports[2]}"
    page = browser.new_page()
    page.set_default_timeout(TIMEOUT_S * 1000)
    page.goto(f"{url}/v1/openapi.json")
    page.evaluate(WATCH)
    page.wait_for_function("() => window.progress > 0")
    put(third, "/browser", "0")
    page.wait_for_function("() => window.seen.length == 1")
    for number, member in enumerate([cell[0], cell[1]], 1):  # one of them has the stream
        member.kill()
        cell.leader()
        put(third, "/browser", str(number))  # before the browser reconnects, which takes it 3 s
        page.wait_for_function(f"() => window.seen.length > {number}")
        cell.start()
    assert page.evaluate("() => window.seen") == ["0", "1", "2"]
    page.close()
