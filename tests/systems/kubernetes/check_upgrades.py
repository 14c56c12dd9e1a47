"""What earlier versions installed is upgraded in place."""

import re

import pytest

from tests.contract.upgrade.conftest import COMMITS, python_of
from tests.support.server_process import ROOT
from tests.systems.interop.helm_chart import CHART
from znoded import __version__

#: The last chart without a stop hook.
HOOKLESS = "6be833a"


def unpack(release, commit):
    release.shell(f"mkdir old; git -c safe.directory='*' -C {ROOT} archive {commit} charts conf | tar -x -C old")
    return release.kubelet.directory / "old"


@pytest.mark.parametrize(("commit", "version"), [(COMMITS["0.4"], "0.4"), (HOOKLESS, "0.5")])
def test_an_earlier_chart(release, commit, version):
    release.kubelet.images[f"{version}.0"] = python_of(version).parent
    release.install("proxies.replicas=1,members.replicas=4", unpack(release, commit) / "charts/znoded")
    release.settle(4)
    assert "znoded members remove 4 " in release.upgrade("members.replicas=3", fails=True)
    release.shell("kubectl exec znoded-0 -- znoded members remove 4 --data-dir /var/lib/znoded/data")
    release.shell("kubectl wait pod/znoded-3 --for=condition=Ready=false --timeout=300s")
    # --reuse-values keeps the old chart's defaults, and has none for new values.
    release.upgrade("members.replicas=3")
    release.settle(3)
    assert release.pod(0).container["image"] == f"znoded:{__version__}"
    release.shell(f"helm upgrade znoded {CHART} --set proxies.replicas=1,members.replicas=4")
    release.settle(4)


def test_the_chart_of_0_6_is_upgraded_and_rolled_back(release):
    release.kubelet.images["0.6.0"] = python_of("0.6").parent
    release.install("proxies.replicas=1", unpack(release, COMMITS["0.6"]) / "charts/znoded")
    release.settle(3)
    hold = """'pods.env=[{"name": "ZNODED_HOLD_FEATURE_LEVEL", "value": "6"}]'"""
    release.shell(f"helm upgrade znoded {CHART} --reuse-values --set proxies.replicas=1 --set-json {hold}")
    release.settle(3)
    assert release.pod(0).container["image"] == f"znoded:{__version__}"
    release.shell("helm rollback znoded 1")
    release.settle(3)
    assert release.pod(0).container["image"] == "znoded:0.6.0"


def test_the_plain_manifest(release):
    apply = f"sed 's/image: znoded/&:{__version__}/' {{}}/conf/kubernetes.yaml | kubectl apply -f -".format
    release.shell(f"kubectl create secret generic znoded --from-literal=cell.secret={'secret' * 8}")
    release.shell(apply(unpack(release, COMMITS["0.4"])))
    release.settle(3)
    release.shell(apply(ROOT))
    release.settle(3)
    release.hold(0)
    release.shell("kubectl rollout restart statefulset/znoded")
    release.wait(lambda: "the stop waits" in release.pod(2).log.read_text())
    release.kubelet.held.clear()
    release.settle(3)


def test_a_held_upgrade_is_taken_back(release):
    """The chart first, with the old image, whose stop hook cannot run. Then the image."""
    release.kubelet.images["0.4.0"] = python_of("0.4").parent
    release.install("image.tag=0.4.0", unpack(release, COMMITS["0.4"]) / "charts/znoded")
    release.settle(3)
    (hold,) = re.findall(r"`(--set-json 'pods\.env=.*?')`", (ROOT / "docs/reference/upgrade-notes.md").read_text())
    release.shell(f"helm upgrade znoded {CHART} --reuse-values {hold}")
    release.settle(3)
    assert "znoded members remove 3 " in release.upgrade("members.replicas=2", fails=True)
    release.upgrade(f"image.tag={__version__}")
    release.settle(3)
    assert "(held)" in release.shell("kubectl exec znoded-0 -- znoded status")
    release.shell("helm rollback znoded 1")
    release.settle(3)
    assert release.pod(0).container["image"] == "znoded:0.4.0"
