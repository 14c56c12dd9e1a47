"""The alert rules and the dashboard use metrics that exist, and each alert has its runbook."""

from __future__ import annotations

import re

import pytest

from tests.layout import leads_somewhere
from tests.support.server_process import ROOT


@pytest.mark.parametrize(
    "name", ["conf/prometheus-alerts.yml", "conf/grafana-dashboard.json", "docs/reference/runbooks.md"]
)
def test_only_documented_metrics_are_used(name: str) -> None:
    documented = set(re.findall(r"znoded_\w+", (ROOT / "docs/reference/metrics.md").read_text()))
    documented |= set(re.findall(r"znoded_probe_\w+", (ROOT / "docs/operate/failover-drill.md").read_text()))
    used = set(re.findall(r"znoded_\w+", (ROOT / name).read_text()))
    assert used
    assert {re.sub(r"_seconds_(bucket|sum|count)$", "_seconds", metric) for metric in used} <= documented


def test_each_alert_links_to_a_runbook() -> None:
    rules = (ROOT / "conf/prometheus-alerts.yml").read_text()
    links = re.findall(r"runbook_url: (\S+)#(\S+)", rules)
    assert len(links) == rules.count("- alert:") > 0
    assert [anchor for page, anchor in links if not leads_somewhere(ROOT / "README.md", page, anchor)] == []
