"""What the admin pages answer, asked without a socket."""

from __future__ import annotations

import json
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest
from prometheus_client.parser import text_string_to_metric_families
from twisted.internet.defer import Deferred, fail, succeed

from tests.admin.harness import Admin, response
from tests.status.fakes import Connection, Server
from znoded.admin.listener.listeners import Metrics
from znoded.admin.listener.route import RunsOn
from znoded.admin.routes.status import Status
from znoded.common.metrics.metric import PARENT, counter, gauge, info
from znoded.config import HARMLESS_WORDS
from znoded.member.backup.routes import Backup
from znoded.member.routes import Members
from znoded.status.four_letter_words import Words
from znoded.status.prometheus import MetricCollector, server_metrics


def make_site(readiness=lambda: succeed(""), back_up=None, members=None, server=None) -> Admin:
    server = server or Server()
    handlers = [
        Status(Words(server, HARMLESS_WORDS), readiness),
        Metrics(MetricCollector(partial(server_metrics, server))),
        Backup(SimpleNamespace(to_directory=lambda **_options: back_up())),
        Members(members, None),
    ]
    return Admin(*handlers, process=RunsOn.CLUSTER_MEMBER if members else RunsOn.STANDALONE)


@pytest.fixture
def server() -> Server:
    return Server(
        measured=[
            info("server_state", "standalone"),
            counter("packets_sent", 7, "", "", PARENT),
            gauge("znode_count", 5, "", "", PARENT),
            gauge("avg_latency", 0.5, "", "", PARENT),
        ],
        node_count=5,
        directories=("/data=1", "/log"),
        connected=[Connection(port=5)],
    )


@pytest.fixture
def site(server: Server) -> Admin:
    return make_site(lambda: succeed(""), lambda: succeed("/data.backup-5"), server=server)


def post_backup(back_up) -> tuple[int, dict[str, Any]]:
    return make_site(back_up=back_up).json("/backup", method="POST")


def test_members_are_told_as_the_member_knows_them() -> None:
    report = {"member": 1, "leader": 2, "term": 7, "members": [{"number": 1}]}
    site = make_site(members=(lambda: report))
    status, body = get(site, "members")
    assert (status, json.loads(body)) == (200, report)


def test_a_member_that_has_nothing_to_tell_of_its_cell_is_not_available() -> None:
    site = make_site(members=(lambda: {"error": "it waits"}))
    status, body = get(site, "members")
    assert (status, json.loads(body)) == (503, {"error": "it waits", "code": "unavailable"})


def test_a_member_that_stands_alone_has_no_members(site: Admin) -> None:
    assert get(site, "members")[0] == 404


def test_a_backup_answers_with_its_path() -> None:
    assert post_backup(lambda: succeed("/data.backup-5")) == (200, {"path": "/data.backup-5", "error": None})


def test_a_backup_that_fails_says_why() -> None:
    assert post_backup(lambda: fail(OSError("no space"))) == (
        500,
        {"path": None, "error": "no space", "code": "backup_failed"},
    )


def test_a_backup_whose_asker_left_is_made_all_the_same() -> None:
    made: Deferred[str] = Deferred()
    client = make_site(back_up=lambda: made).send("/backup", method="POST")
    client.drop()
    assert not made.called
    made.callback("/data.backup-5")
    assert not client.is_answered


def test_looking_at_the_backup_page_makes_none() -> None:
    site = make_site(back_up=pytest.fail)
    assert [site.ask("/backup", method=method).status for method in ("GET", "HEAD")] == [401, 405]


@pytest.mark.parametrize(
    ("method", "host", "origin", "status"),
    [
        (b"GET", b"localhost:8080", None, 200),
        (b"GET", b"127.0.0.1:8080", b"http://127.0.0.1:8080", 200),
        (b"GET", b"evil.example:8080", None, 403),
        (b"POST", b"127.0.0.1:8080", None, 200),
        (b"POST", b"127.0.0.1:8080", b"http://evil.example", 403),
        (b"POST", b"127.0.0.1:8080", b"null", 403),
    ],
)
def test_a_page_of_a_browser_gets_nothing_and_makes_no_backup(
    site: Admin, method: bytes, host: bytes, origin: bytes | None, status: int
) -> None:
    headers = {"Host": host.decode(), **({"Origin": origin.decode()} if origin else {})}
    path = "/backup" if method == b"POST" else "/healthz"
    assert site.ask(path, method=method.decode(), headers=headers).status == status


def get(site: Admin, path: str) -> tuple[int, str]:
    return site.text(f"/{path}")


def get_json(site: Admin, path: str) -> dict[str, Any]:
    content: dict[str, Any] = json.loads(get(site, path)[1])
    return content


def test_the_process_is_healthy_while_it_starts(site: Admin, server: Server) -> None:
    server.serving = False
    assert get(site, "healthz") == (200, "ok\n")


def test_a_member_that_lacks_nothing_is_ready(site: Admin) -> None:
    assert get(site, "readyz") == (200, "ready\n")


def test_a_member_that_is_not_ready_says_what_is_missing() -> None:
    assert get(make_site(lambda: succeed("no leader is known")), "readyz") == (503, "not ready: no leader is known\n")


def test_a_probe_is_answered_when_the_member_knows() -> None:
    readiness: Deferred[str] = Deferred()
    client = make_site(lambda: readiness).send("/readyz")
    assert not client.is_answered
    readiness.callback("")
    assert response(client).read() == b"ready\n"


def test_a_probe_that_gave_up_is_not_answered() -> None:
    readiness: Deferred[str] = Deferred()
    client = make_site(lambda: readiness).send("/readyz")
    client.drop()
    readiness.callback("")
    assert not client.is_answered


def test_a_page_that_is_not_there_is_not_found(site: Admin) -> None:
    error = "No such page. There are /healthz, /readyz, /metrics, /commands, /proxies, /backup."
    assert site.json("/nothing/at/all") == (404, {"error": error, "code": "no_such_route"})


def test_where_a_page_is_not_found_the_members_of_a_cell_are_named() -> None:
    site = make_site(members=(dict))
    assert "/members" in get(site, "nothing")[1]


def test_metrics_are_the_metrics_of_mntr(site: Admin) -> None:
    families = {family.name: family for family in text_string_to_metric_families(get(site, "metrics")[1])}
    assert families["znoded_znode_count"].samples[0].value == 5
    assert families["znoded_znode_count"].type == "gauge"
    assert families["znoded_packets_sent"].type == "counter"
    assert families["znoded_packets_sent"].samples[0].value == 7
    assert families["znoded_avg_latency"].samples[0].value == 0.5
    assert families["znoded_member_info"].samples[0].labels["server_state"] == "standalone"
    assert families["znoded_serving"].samples[0].value == 1
    assert "process_resident_memory_bytes" in families


def test_metrics_say_so_while_the_member_does_not_serve(site: Admin, server: Server) -> None:
    server.serving = False
    status, text = get(site, "metrics")
    assert status == 200
    assert "znoded_serving 0.0" in text
    assert "znoded_znode_count" not in text


def test_commands_are_listed(site: Admin) -> None:
    assert {"mntr", "monitor", "ruok"} <= set(get_json(site, "commands")["commands"])


@pytest.mark.parametrize("name", ["mntr", "monitor"])
def test_a_command_has_the_metrics_under_both_of_its_names(site: Admin, name: str) -> None:
    content = get_json(site, f"commands/{name}")
    assert content["command"] == "monitor"
    assert content["error"] is None
    assert content["packets_sent"] == 7
    assert content["avg_latency"] == 0.5
    assert content["server_state"] == "standalone"


def test_a_command_that_is_not_run_has_the_name_that_was_asked_for(site: Admin, server: Server) -> None:
    server.serving = False
    assert [get_json(site, f"commands/{name}")["command"] for name in ("srvr", "envi")] == ["srvr", "environment"]


def test_a_command_made_of_keys_and_values_has_them_as_fields(site: Admin) -> None:
    assert get_json(site, "commands/conf")["dataDir"] == "/data=1"
    assert get_json(site, "commands/srvr")["Node count"] == 5


def test_any_other_command_has_lines(site: Admin) -> None:
    assert get_json(site, "commands/ruok")["lines"] == ["imok"]
    assert get_json(site, "commands/cons")["lines"] == [" /127.0.0.1:5[1](queued=0,recved=1,sent=0)"]


@pytest.mark.parametrize("name", ["wchp", "dump", "crst", "..%2fetc"])
def test_a_word_that_can_hurt_is_no_command(site: Admin, name: str) -> None:
    assert get(site, f"commands/{name}")[0] == 404
