"""The alert rules, the dashboard and the metrics, as Prometheus' own tool judges them."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Callable
from pathlib import Path
from urllib.request import urlopen

import pytest

from tests.support.server_process import ROOT, ServerProcess, free_port
from tests.systems.interop.conftest import Parts

pytestmark = pytest.mark.tier("interop")


CASES = Path(__file__).with_name("prometheus_alerts.yml")
Promtool = Callable[..., subprocess.CompletedProcess[str]]


@pytest.fixture
def promtool(parts: Parts) -> Promtool:
    program = parts.program("promtool", "prometheus")
    return lambda *arguments, text="": subprocess.run(
        [program, *arguments], input=text, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=400
    )


def test_each_alert_fires_beyond_its_threshold_and_not_inside(promtool: Promtool) -> None:
    alerts = re.findall(r"- alert: (\w+)", (ROOT / "conf/prometheus-alerts.yml").read_text())
    assert re.findall(r"- name: (\w+)\n", CASES.read_text()) == alerts
    done = promtool("test", "rules", CASES)
    assert done.returncode == 0, done.stdout


def test_every_query_of_the_dashboard_is_valid(promtool: Promtool, tmp_path: Path) -> None:
    panels = json.loads((ROOT / "conf/grafana-dashboard.json").read_text())["panels"]
    queries = [target["expr"].replace("$__rate_interval", "1m") for panel in panels for target in panel["targets"]]
    rules = [{"record": f"query_{number}", "expr": query} for number, query in enumerate(queries)]
    (tmp_path / "rules.yml").write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
    done = promtool("check", "rules", tmp_path / "rules.yml")
    assert done.returncode == 0, done.stdout


def test_the_metrics_parse_and_only_zookeeper_s_names_break_the_conventions(
    promtool: Promtool, start_server: Callable[..., ServerProcess]
) -> None:
    port = free_port()
    start_server(f'[metrics]\nlisten = "tcp:{port}:interface=127.0.0.1"\n')
    with urlopen(f"http://127.0.0.1:{port}/metrics") as answer:
        done = promtool("check", "metrics", text=answer.read().decode())
    assert [line for line in done.stdout.splitlines() if 'should not have "_count" suffix' not in line] == []
