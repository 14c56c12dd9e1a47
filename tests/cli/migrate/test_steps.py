"""What the single steps of `znoded migrate` and `export --live` send to a member, and show of its answers."""

import json

import pytest

from tests.cli.in_memory import START_MS
from tests.cli.scripted import marks, numbers, refusal
from znoded.admin.responses.migration import STATUS
from znoded.cli.connection.admin_client import admin_client
from znoded.cli.migrate.client import MigrationClient
from znoded.migrate.checks.named import CHECKS
from znoded.migrate.errors import RequestFailed

CHECK = next(iter(CHECKS))
WAIVED = {"zxid": 0x51, "waived_checks": {"a": ["<waived>"]}}
START = [2026, 3, 1, 13, 0, 0]
FROZEN = WAIVED | {"znodes": 12, "sessions": 4, "follows": True, "report": ["<lost>"]}


@pytest.mark.parametrize(
    ("command", "step", "body"),
    [
        ("migrate cutover", "cutover", {"force": False}),
        ("migrate cutover --force", "cutover", {"force": True}),
        ("migrate follow", "follow", {"discard": False}),
        ("migrate follow --discard", "follow", {"discard": True}),
        ("migrate retreat", "retreat", {}),
        ("migrate finish", "finish", {}),
        ("export --live --abort", "thaw", {}),
    ],
)
def test_a_step_sends_its_options_and_shows_waivers_and_refusals(scripted, command, step, body):
    answer, route = WAIVED | {"took_ms": 7, "addresses": ["a"]}, f"/migration/{step}"
    scripted.routes[route] = [answer, answer, refusal(409)]
    assert marks(scripted.znoded.ok(*command.split(), "--waive", CHECK)) == ["waived"]
    assert scripted.znoded.json(*command.split()) == answer
    assert scripted.requests == [("POST", route, {}, body | {"waive": [CHECK]}), ("POST", route, {}, body)]
    assert marks(scripted.znoded.fails(*command.split())) == ["refused"]


def test_the_status_shows_who_is_still_at_zookeeper(scripted):
    straggler = {"session": "0xa", "address": "<from>", "connected_at": "<now>", "opened_at": "<first>"}
    straggler |= {"ephemerals_count": 6, "ephemerals": ["<lock>"]}
    answer = WAIVED | {
        "phase": "following",
        "link": "<link>",
        "link_address": "<leader>",
        "lag_txns": 17,
        "sessions": 30,
        "sessions_elsewhere_count": 4,
        "sessions_elsewhere": ["0xb"],
        "last_foreign_write_ms": START_MS,
        "open_ports": ["<port>"],
        "next": "<next>",
        "stragglers": [],
        "failed_checks": {"b": ["<plain>"]},
        "warnings": ["<warning>"],
    }
    details = {"stragglers": [straggler, straggler | {"connected_at": ""}], "failed_checks": {"b": ["<failed>"]}}
    scripted.routes["/migration"] = [answer | details, answer | {"phase": "none"}]
    text = scripted.znoded.ok("migrate", "status", "--waive", CHECK)
    assert scripted.requests == [("GET", "/migration", {"waive": CHECK}, None)]
    assert numbers(text) == [0x51, 17, 26, 4, 0xB, *START, 0xA, 6, 0xA, 6]
    assert " ".join(marks(text)) == "link leader port from now lock from first lock next failed waived warning"
    assert marks(scripted.znoded.ok("migrate", "status")) == ["next", "plain", "waived", "warning"]


@pytest.mark.parametrize("problems", [[], ["<problem>"]])
def test_a_verification_fails_with_a_problem(scripted, problems):
    seen = {"writes": 90, "since_ms": START_MS, "peak_writes_per_second": 8, "largest_request_bytes": 700}
    seen |= {"largest_request_path": "/p", "clients_by_address": {"h": 5}, "addresses": 4}
    seen |= {"clients_without_address": 6, "short_timeouts": [{"timeout_ms": 900, "session": "0xa", "address": "<at>"}]}
    answer = WAIVED | {"znodes": 12, "digest": "equal", "rehearsal": seen, "problems": problems, "notes": ["<note>"]}
    answer |= {"failed_checks": {"b": problems} if problems else {}}
    scripted.routes["/migration/verify"] = answer
    done = scripted.znoded("migrate", "verify", "--waive", CHECK)
    assert (done.status, "passed" in done.out, scripted.requests[0][2]) == (
        len(problems),
        not problems,
        {"waive": CHECK},
    )
    assert numbers(done.out) == [12, 0x51, 90, *START, 8, 700, 5, 3, 6, 900, 0xA]
    assert marks(done.out) == ["at", *["problem"] * len(problems), "waived", "note"]
    done = scripted.znoded("migrate", "verify", "--json")
    assert (done.status, json.loads(done.out)) == (len(problems), answer)


def test_a_failed_request_keeps_its_status(scripted, tmp_path):
    for data_dir, status, expected in (None, 409, 409), (None, 503, 503), (str(tmp_path), 409, 401):
        scripted.routes["/migration"] = refusal(status)
        client = MigrationClient(lambda at=data_dir: admin_client(scripted.server.admin_url, None, at))
        with pytest.raises(RequestFailed) as raised:
            client.json(STATUS)
        assert (raised.value.status, str(raised.value) == "<refused>") == (expected, expected == 409)


def test_a_wrong_export_command_neither_freezes_nor_thaws(scripted, tmp_path):
    scripted.routes |= {"/migration/freeze": FROZEN, "/migration/thaw": FROZEN}
    (tmp_path / "file").touch()
    for arguments, named in [
        (["--abort"], "--live"),
        (["--live"], "OUT_DIR"),
        ([tmp_path / "out"], "--data-dir"),
        ([tmp_path / "out", "--waive", CHECK], "--waive"),
        ([tmp_path / "file/out", "--live"], str(tmp_path)),
        ([tmp_path, "--live"], str(tmp_path)),
    ]:
        done = scripted.znoded("export", *arguments)
        assert (done.status > 0, named in done.err, scripted.requests) == (True, True, []), arguments


@pytest.mark.parametrize("failure", [refusal(409), ConnectionResetError(), KeyboardInterrupt()])
def test_a_failed_export_says_how_to_thaw_the_cluster(scripted, tmp_path, failure):
    scripted.routes |= {"/migration/freeze": FROZEN, "/migration/snapshot": failure}
    done = scripted.znoded("export", "--live", tmp_path / "out", "--waive", CHECK)
    assert (done.status, "--live --abort" in done.err) == (1, True)
    assert [each[2:] for each in scripted.requests[:2]] == [({}, {"waive": [CHECK]}), ({"zxid": "81"}, None)]
    assert not list(tmp_path.rglob("snapshot*"))


@pytest.mark.parametrize("end", [b"0\r\n\r\n", b""])
def test_a_live_export_is_written_only_if_the_whole_snapshot_arrives(scripted, tmp_path, end):
    download = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n1\r\nc\r\n" + end
    scripted.routes["/migration/freeze"] = FROZEN
    scripted.server.answer = lambda request: download if b"/snapshot" in request else scripted.answer(request)
    done = scripted.znoded("export", "--live", tmp_path / "out")
    written = {each.name: each.read_bytes() for each in tmp_path.rglob("snapshot*")}
    if end:
        assert (done.status, written, numbers(done.out)[:3]) == (0, {"snapshot.51": b"abc"}, [12, 4, 0x51])
        assert marks(done.out) == ["waived", "lost"]
    else:
        assert (done.status, written, "--live --abort" in done.err) == (1, {}, True)


def test_all_waivers_are_sent(scripted):
    scripted.routes["/migration/finish"] = WAIVED
    scripted.znoded.ok("migrate", "finish", "--waive=ports-closed", "--waive=stray-writes")
    assert scripted.requests[0][3] == {"waive": ["ports-closed", "stray-writes"]}
