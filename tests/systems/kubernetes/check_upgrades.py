"""What the last release installed is upgraded in place, and rolled back."""

import pytest

from tests.contract.upgrade.conftest import COMMITS, LAST, LAST_LEVEL, python_of
from tests.support.server_process import ROOT
from tests.systems.interop.helm_chart import CHART
from znoded import __version__

pytestmark = pytest.mark.tier("kubernetes")


def test_the_last_chart_is_upgraded_and_rolled_back(release):
    release.kubelet.images[f"{LAST}.0"] = python_of(LAST).parent
    release.shell(f"mkdir old; git -c safe.directory='*' -C {ROOT} archive {COMMITS[LAST]} | tar -x -C old")
    release.install("proxies.replicas=1", release.kubelet.directory / "old/charts/znoded")
    release.settle(3)
    hold = f"""'pods.env=[{{"name": "ZNODED_HOLD_FEATURE_LEVEL", "value": "{LAST_LEVEL}"}}]'"""
    release.shell(f"helm upgrade znoded {CHART} --reuse-values --set proxies.replicas=1 --set-json {hold}")
    release.settle(3)
    assert release.pod(0).container["image"] == f"znoded:{__version__}"
    assert "(held)" in release.shell("kubectl exec znoded-0 -- znoded status")
    release.shell("helm rollback znoded 1")
    release.settle(3)
    assert release.pod(0).container["image"] == f"znoded:{LAST}.0"


def test_a_member_without_a_stop_hook_is_removed_by_hand(release):
    release.install("members.replicas=4,members.stopWaitSeconds=0")
    release.settle(4)
    assert "znoded members remove 4 " in release.upgrade("members.replicas=3", fails=True)
    release.shell("kubectl exec znoded-0 -- znoded members remove 4 --data-dir /var/lib/znoded/data")
    release.shell("kubectl wait pod/znoded-3 --for=condition=Ready=false --timeout=300s")
    release.upgrade("members.replicas=3")
    release.settle(3)
