"""The links that releases up to 0.4 print or ship still lead to their subject.

They are in their alert rules, messages, example files, chart, news and library docstrings.
"""

import re

from tests.support.server_process import ROOT

DOCS = ROOT / "docs"
#: `znoded recover`, the alerts or the systemd unit name these paths, so they stay files.
MOVED = {
    "cells.md": "operate/cluster.md",
    "deployment.md": "operate/systemd.md",
    "disaster-recovery.md": "operate/disaster-recovery.md",
    "runbooks.md": "reference/runbooks.md",
}
REDIRECTED = {
    "configuration.md": "reference/configuration.md",
    "containers.md": "operate/containers.md",
    "fencing.md": "develop/fencing.md",
    "kubernetes.md": "operate/kubernetes.md",
    "limits.md": "reference/limits.md",
    "performance.md": "reference/performance.md",
    "proxies.md": "operate/proxies.md",
    "python.md": "reference/python.md",
    "resizing.md": "operate/resizing.md",
    "security.md": "operate/security.md",
    "several-cells.md": "operate/several-cells.md",
    "testing.md": "develop/testing.md",
    "upgrades.md": "operate/upgrades.md",
    "workers.md": "operate/workers.md",
}
ALERT_ANCHORS = """
    backup-too-old certificate-expiry connections-refused disk-full file-descriptors follower-lag
    frequent-leader-changes keyspace-filling member-down metrics-missing migration-alarm migration-diverged
    migration-lag migration-link-down no-quorum proxy-down proxy-lag proxy-not-serving quota-exceeded reactor-stalls
    sequence-counter session-expirations slow-commits slow-watches state-diverged
"""


def test_each_old_path_leads_to_its_page_and_nothing_else_is_outside_the_folders():
    assert {page.name for page in DOCS.glob("*.md")} == {"index.md", *MOVED}
    for old, new in MOVED.items():
        assert (DOCS / old).read_text().startswith(f"# Moved\n\nSee [{new}]({new}).\n")
        assert (DOCS / new).exists()


def test_the_site_redirects_the_other_old_paths():
    redirects = re.findall(r"^ +(\S+\.md): (\S+)$", (ROOT / "mkdocs.yml").read_text(), re.MULTILINE)
    assert dict(redirects) == REDIRECTED
    assert [new for new in REDIRECTED.values() if not (DOCS / new).exists()] == []


def test_each_anchor_of_the_alert_rules_leads_to_its_runbook():
    """tests/test_layout.py checks that the new page has these sections."""
    text = (DOCS / "runbooks.md").read_text()
    sections = re.findall(r"^## (.+)\n\n\[Runbook\]\(reference/runbooks\.md#(.+)\)$", text, re.MULTILINE)
    links = {heading.lower().replace(" ", "-"): target for heading, target in sections}
    assert links == {anchor: anchor for anchor in ALERT_ANCHORS.split()}
