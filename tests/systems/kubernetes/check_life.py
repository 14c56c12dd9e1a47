"""A release's life under a client that writes."""

import pytest

from tests.systems.kubernetes.release import Release

pytestmark = pytest.mark.tier("kubernetes")


LOSE_ALL = "kubectl delete pod --selector app.kubernetes.io/instance=znoded --grace-period=0 --force"
CERTIFICATES = """
new="openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
$new -subj /CN=ca -keyout ca.key -out ca.crt
issue() {
    $new -subj /CN=$1 -CA ca.crt -CAkey ca.key -keyout $1.key -out $1.crt \\
        -addext basicConstraints=CA:FALSE -addext "subjectAltName=$2"
    kubectl create secret generic $1 --from-file=tls.key=$1.key,tls.crt=$1.crt,ca.crt
}
issue member 'DNS:*.znoded-peers.DOMAIN,DNS:znoded.DOMAIN'
issue proxy DNS:znoded-proxy.DOMAIN
issue client DNS:client
"""


def resize(release: Release, members: int, values: str = "") -> None:
    release.upgrade(f"members.replicas={members},{values}")
    release.settle(members)


def test_upgrades_and_resizes(release):
    release.install("proxies.replicas=1")
    release.settle(3)
    first = release.uids()
    release.upgrade()
    assert release.uids() == first
    release.upgrade("members.config.limits.sessions=500")
    release.settle(3)
    assert release.pod(0).uid != first["znoded-0"]
    release.shell("helm rollback znoded")
    release.settle(3)

    resize(release, 5, "members.config.limits.sessions=600")
    resize(release, 3, "members.config.limits.sessions=700")
    resize(release, 5)  # onto the old claims
    release.shell("helm rollback znoded")
    release.settle(3)
    resize(release, 1)
    resize(release, 3)

    release.shell("helm uninstall znoded")
    release.wait(lambda: not release.uids())


def test_losses(release):
    release.install("proxies.replicas=1")
    release.settle(3)
    release.shell("kubectl delete pvc data-znoded-1 --wait=false; kubectl delete pod znoded-1")
    release.settle(3)
    assert len(list(release.kubelet.directory.glob("claims/*"))) == 4
    before = set(release.uids().values())
    release.shell(LOSE_ALL)
    release.wait(lambda: not before & set(release.uids().values()))
    release.settle(3)


def test_recover(release):
    release.install("proxies.replicas=1")
    release.settle(3)
    at_survivor = set(release.shell("kubectl exec znoded-2 -- znoded ls /").split())
    release.shell("kubectl delete pvc data-znoded-0 data-znoded-1 --wait=false")
    release.shell("kubectl delete pod znoded-0 znoded-1 --grace-period=0 --force")
    release.wait(lambda: len(list(release.kubelet.directory.glob("claims/*"))) == 5)
    release.writer.acknowledged.intersection_update(at_survivor)
    assert release.writer.acknowledged
    release.follow("Recover from one member")
    release.settle(3)


def test_restore(release):
    release.install("proxies.replicas=1")
    release.settle(3)
    saved = release.writer.acknowledged.copy()
    release.shell("kubectl exec znoded-0 -- znoded backup - --data-dir /var/lib/znoded/data > znoded.backup")
    release.shell("kubectl exec znoded-0 -- znoded create /later")
    release.follow("Restore")
    release.writer.acknowledged.intersection_update(saved)
    release.settle(3)
    assert "later" not in release.writer.stored()


def test_tls_is_switched_on(release):
    release.install("proxies.replicas=1")
    release.settle(3)
    domain, directory = f"{release.namespace}.svc.cluster.local", release.kubelet.directory
    release.shell(CERTIFICATES.replace("DOMAIN", domain))
    (directory / "tls.yaml").write_text("tls: {enabled: true, memberSecret: member, proxySecret: proxy}")
    release.follow("Switch TLS on")
    release.settle(3)
    files = {"ca": "ca.crt", "certfile": "client.crt", "keyfile": "client.key"}
    options = {name: str(directory / file) for name, file in files.items()}
    release.writer.options = {"hosts": f"znoded-proxy.{domain}:2281", "use_ssl": True, **options}
    release.upgrade("tls.keepPlainPort=false")
    release.settle(3)
    assert "proxy.hosts" in release.shell("kubectl exec znoded-0 -- cat /etc/znoded/config/znoded-0.toml")
    resize(release, 4)
