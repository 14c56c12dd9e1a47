"""Every metric that the source declares is documented, and a server with workers sums it as it is declared."""

import ast
import pickle
import re
from dataclasses import replace
from functools import cache
from typing import NamedTuple

import pytest

from tests.server.harness import ServerHarness
from tests.support.server_process import ROOT
from znoded.common.metrics.histogram import Histogram
from znoded.common.metrics.metric import PARENT, POOLED, SUM, Kind, monitor_values

DECLARING = {"gauge", "counter", "durations", "sizes"}


class Declared(NamedTuple):
    name: str
    exported_name: str
    unit: str
    workers: str


@cache
def declared():
    found = []
    for path in (ROOT / "znoded").rglob("*.py"):
        if "from znoded.common.metrics.metric import" not in (source := path.read_text()):
            continue
        for call in ast.walk(ast.parse(source)):
            if isinstance(call, ast.Call) and (kind := getattr(call.func, "id", "")) in DECLARING:
                name = ast.literal_eval(call.args[0])
                unit, workers = ("histogram", 3) if kind == "durations" else (ast.literal_eval(call.args[2]), 4)
                exported_name = f"znoded_{name}_total" if kind == "counter" else f"znoded_{name}"
                found.append(Declared(name, exported_name, unit, ast.unparse(call.args[workers])))
    return found


def documented_units():
    """Map each metric to the unit in parentheses behind it, or else to the words of its name."""
    page = (ROOT / "docs/reference/metrics.md").read_text()
    rows = re.findall(r"^\| (`znoded_[^|(]*)(\([^|]*\) )?\|", page, re.MULTILINE)
    return {name: unit or name.split("_") for names, unit in rows for name in re.findall(r"`(znoded_\w+)", names)}


def test_the_manual_has_exactly_the_declared_metrics_with_their_units():
    units = documented_units()
    assert {each.exported_name for each in declared()} | {"znoded_member_info"} == set(units)
    assert [each for each in declared() if each.unit and each.unit not in units[each.exported_name]] == []


def test_each_metric_is_declared_once():
    assert len({each.name for each in declared()}) == len(set(declared()))


def test_a_worker_reports_every_metric_that_is_declared_as_a_sum():
    reported = {metric.name for metric in ServerHarness().member.clients.report().metrics}
    summed = {each.name for each in declared() if each.workers not in ("PARENT", "POOLED")}
    assert {name for name in summed - reported if not name.startswith("tenant_")} == set()
    assert {"new_sessions_waiting", "new_sessions_delayed", "resumes_waiting"} <= reported


def numbers(member):
    metrics = [each for each in member.words.server.metrics() if each.kind is not Kind.INFO]
    return {each.series: (each, getattr(each.value, "count", each.value)) for each in metrics}


def with_seven_of_each(report):
    seven = Histogram()
    seven.observe(0.001, 7)
    metrics = [replace(each, value=seven if each.kind is Kind.HISTOGRAM else 7) for each in report.metrics]
    return pickle.loads(pickle.dumps(report._replace(metrics=metrics)))


@pytest.mark.parametrize("one_ends", [False, True])
def test_with_workers_each_metric_is_summed_as_declared(one_ends):
    server = ServerHarness()
    server.client()
    member, alone = server.member, numbers(server.member)
    member.clients.reports |= {number: with_seven_of_each(ServerHarness().member.clients.report()) for number in (1, 2)}
    if one_ends:
        member.clients.worker_ended(2)
    for series, (metric, value) in numbers(member).items():
        if metric.workers is SUM:
            assert value - alone[series][1] == (7 if one_ends and metric.kind is Kind.GAUGE else 14), metric.name
        elif metric.name not in ("uptime", "open_file_descriptor_count"):
            assert value == alone[series][1], metric.name
    assert alone["limit_hits", frozenset({("limit", "keyspace_bytes")})][0].workers is PARENT
    assert alone["limit_hits", frozenset({("limit", "frame_bytes")})][0].workers is SUM


def test_pooled_metrics_cover_the_requests_of_all_processes_until_srst():
    parent, worker = ServerHarness().member, ServerHarness().member
    parent.stats.answered(1, 10.0)
    worker.stats.answered(3, 2.0)
    worker.stats.packets_received = 3
    parent.clients.reports[1] = worker.clients.report()
    parent.clients.worker_ended(1)

    def pooled():
        return monitor_values(each for each in parent.words.server.metrics() if each.workers is POOLED)

    assert pooled() == {"avg_latency": 4, "max_latency": 10, "min_latency": 2, "packets_received": 3, "packets_sent": 4}
    parent.words.render(b"srst")
    assert not any(pooled().values())
