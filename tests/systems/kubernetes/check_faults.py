"""Upgrades that meet a fault, or bring one."""

import pytest

pytestmark = pytest.mark.tier("kubernetes")


WAITS = "the stop waits: the quorum needs this member"


def test_in_short(release):
    """For `--short`: a first install is corrected, and with a member down an upgrade is refused and a stop waits."""
    release.install("image.tag=missing")
    release.wait(lambda: len(release.uids()) == 3)
    release.upgrade("image.tag=")
    release.settle(3)

    release.hold(0)
    release.shell("kubectl wait pod/znoded-1 pod/znoded-2 --for=condition=Ready --timeout=300s")
    assert "znoded-0 is not ready" in release.upgrade("members.config.limits.sessions=500", fails=True)
    release.shell("kubectl delete pod znoded-2 --wait=false")
    release.wait(lambda: WAITS in release.pod(2).log.read_text())
    release.writer.check()
    release.kubelet.held.clear()
    release.settle(3)


def test_a_first_install_that_runs_and_forms_no_cluster_is_corrected(release):
    release.install("clusterDomain=wrong.example")
    release.wait(lambda: all("waiting to bootstrap" in release.pod(each).log.read_text() for each in range(3)))
    release.upgrade("clusterDomain=cluster.local")
    release.settle(3)


def test_a_first_install_with_more_members_than_nodes_is_corrected(release):
    release.kubelet.held |= {"znoded-0", "znoded-4"}
    release.install("members.replicas=5")
    release.wait(lambda: all(release.pod(each).is_ready for each in (1, 2, 3)))
    first = release.pod(0).uid
    release.upgrade("members.replicas=3")
    release.wait(lambda: release.pod(0).uid != first)
    release.kubelet.held.clear()
    release.settle(3)


def test_a_bad_upgrade_stops_at_one_pod_and_is_taken_back(release):
    release.install()
    release.settle(3)
    good = release.uids()
    other_secret = "members.config.cluster.secret_file=/etc/znoded/account/ca.crt"
    for bad, sign in ("members.config.limits.sesions=1", "sesions"), (other_secret, "secret"):
        release.upgrade(bad)
        release.wait(lambda sign=sign: sign in release.pod(2).log.read_text())
        release.hold(0)
        release.shell("kubectl wait pod/znoded-1 --for=condition=Ready=false --timeout=300s")
        release.kubelet.held.clear()
        release.writer.check()
        release.shell("helm rollback znoded 1")
        release.settle(3)
        assert [name for name, uid in release.uids().items() if uid != good[name]] == ["znoded-2"]


def test_a_rollback_repairs_pods_that_all_have_a_bad_image(release):
    release.install()
    release.settle(3)
    release.upgrade("image.tag=missing")
    release.wait(lambda: release.pod(2).container["image"] == "znoded:missing")
    release.shell("kubectl delete pod znoded-0 znoded-1 --grace-period=0 --force")
    release.wait(lambda: all(release.pod(each).container["image"] == "znoded:missing" for each in range(3)))
    release.shell("helm rollback znoded")
    release.settle(3)


def test_an_upgrade_repairs_a_member_that_is_down(release):
    release.install()
    release.settle(3)
    release.hold(1)
    assert "manualUpdate" in release.upgrade("members.resources.requests.memory=2Gi", fails=True)
    release.upgrade("members.resources.requests.memory=2Gi,members.manualUpdate=true")
    release.shell("kubectl delete pod znoded-1")
    release.kubelet.held.clear()
    release.shell("kubectl wait pod/znoded-1 --for=create --for=condition=Ready --timeout=300s")
    assert release.pod(1).container["resources"]["limits"] == {"memory": "2Gi"}
    release.upgrade("members.manualUpdate=false")
    release.settle(3)


def test_rendered_manifests_wait_for_a_member_and_resize(release):
    """As with Argo CD: no lookup, and no hook of Helm."""
    apply = "helm template znoded charts/znoded --set existingSecret=own,{} | kubectl apply -f -".format
    secrets = " ".join(f"--from-literal={name}.secret={name * 8}" for name in ("cluster", "proxy"))
    release.shell(f"kubectl create secret generic own {secrets}")
    release.shell(apply("members.replicas=1"))
    release.settle(1)
    release.shell(apply("members.replicas=3"))
    release.settle(3)
    release.hold(0)
    release.shell(apply("members.config.limits.sessions=500"))
    release.wait(lambda: WAITS in release.pod(2).log.read_text())
    release.writer.check()
    release.kubelet.held.clear()
    release.settle(3)
    release.shell(apply("members.replicas=1"))
    release.settle(1)


@pytest.mark.parametrize("command", ["helm uninstall znoded", "kubectl delete namespace $HELM_NAMESPACE --wait=false"])
def test_no_pod_waits_for_a_member_that_never_returns(release, command):
    release.install()
    release.settle(3)
    release.hold(0)
    release.shell(command)
    release.wait(lambda: not release.kubelet.pods)
