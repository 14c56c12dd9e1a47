"""buildah builds the image on the base from debootstrap, and runs it. No registry is used.

Isolation by chroot needs no cgroups. The containers stay in the checks' own network namespaces.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
from pathlib import Path

import pytest

from tests.deploy.container.base import BASE, DOCKERFILE, SUITE, WHEELS, run
from tests.deploy.container.conftest import PRIVATE_TEXT
from tests.process.twistd import TIMEOUT_S, client, running
from tests.support.server_process import ROOT
from tests.support.waiting import wait_until

pytestmark = pytest.mark.tier("containers")


BUILD = ["build", "--format=docker", "--pull-never", "--isolation=chroot"]


@pytest.fixture(scope="module")
def buildah(router, tmp_path_factory):
    store = tmp_path_factory.mktemp("buildah")
    command = ["buildah", f"--root={store}/storage", f"--runroot={store}/run", "--storage-driver=overlay"]
    yield command
    run(*command, "rm", "--all")
    run(*command, "rmi", "--all", "--force")


@pytest.fixture(scope="module")
def build(buildah, checkout):
    assert f"debian:{SUITE}-slim" in DOCKERFILE.read_text()
    base = run(*buildah, "from", "scratch")
    run(*buildah, "add", base, BASE, "/")
    run(*buildah, "commit", base, "localhost/base")

    def build(tag, *more):
        options = [f"--volume={WHEELS}:/mnt:ro", "--build-arg=BASE=localhost/base", f"--file={DOCKERFILE}"]
        run(*buildah, *BUILD, *options, *more, f"--tag={tag}", checkout)
        return tag

    return build


@pytest.fixture(scope="module")
def image(build):
    return build("localhost/znoded")


def files_of(buildah, image):
    root = Path(run(*buildah, "mount", run(*buildah, "from", "--pull-never", image)))
    return {str(path.relative_to(root)): path for path in root.rglob("*") if not path.is_symlink() and path.is_file()}


def test_the_build_context_has_the_package_and_nothing_private(buildah, checkout, tmp_path):
    (tmp_path / "Dockerfile").write_text("FROM scratch\nCOPY . /\n")
    run(*buildah, *BUILD, f"--file={tmp_path}/Dockerfile", "--tag=localhost/context", checkout)
    package = run("git", "-C", ROOT, "ls-files", "znoded", "twisted").splitlines()
    others = ["LICENSE", "README.md", "conf/docker-entrypoint.sh", "constraints.txt", "pyproject.toml", "setup.cfg"]
    for_init = [
        "ansible.cfg",
        "deploy.yml",
        "deploy-plan.yml",
        "deploy-step.yml",
        "install-bundle.sh",
        "znoded.service",
    ]
    others += [f"conf/{name}" for name in (*for_init, "grafana-dashboard.json", "prometheus-alerts.yml")]
    assert set(files_of(buildah, "localhost/context")) == {*package, *others}


def test_the_image_has_no_checkout(buildah, image):
    files = files_of(buildah, image)
    assert [name for name in files if name.startswith("source/") or name.endswith("setup.cfg")] == []
    assert [name for name, path in files.items() if PRIVATE_TEXT.encode() in path.read_bytes()] == []


def test_the_image_builds_with_kerberos_and_has_no_compiler(buildah, build):
    image = build("localhost/kerberos", "--build-arg=EXTRAS=kerberos")
    inside = [*buildah, "run", "--isolation=chroot", run(*buildah, "from", "--pull-never", image), "--"]
    script = "import gssapi, kerberos, puresasl.client; print(gssapi.Name('zk@A', gssapi.NameType.kerberos_principal))"
    assert run(*inside, "/opt/znoded/bin/python", "-c", script) == "zk@A"
    assert "usr/bin/gcc" not in run(*inside, "find", "/usr/bin")


@pytest.mark.parametrize(("mounted", "user"), [("/bitnami", "0"), ("/var/lib/zookeeper/data", "1000")])
def test_the_next_container_has_what_was_written_to_another_images_volume(
    buildah, image, router, tmp_path, mounted, user
):
    host, volume = router.hosts[0], tmp_path / "volume"
    volume.mkdir()
    os.chown(volume, int(user), 0)
    for version in (0, 1):
        container = run(*buildah, "from", "--pull-never", image)
        options = ["--isolation=chroot", f"--user={user}", f"--volume={volume}:{mounted}", "--env=ZOO_PORT_NUMBER=2182"]
        command = [*host.enter, *buildah, "run", *options, container, "--", "/docker-entrypoint.sh"]
        with running(command, tmp_path, tmp_path / "log") as process:
            with client(2182, host.ip) as zk:
                zk.ensure_path("/kept")
                assert zk.set("/kept", b"").version == version + 1
            os.kill(last_descendant(process.pid), signal.SIGTERM)
            assert process.wait(TIMEOUT_S) == 0


def last_descendant(pid):
    children = [
        child for task in Path(f"/proc/{pid}/task").iterdir() for child in (task / "children").read_text().split()
    ]
    return last_descendant(int(children[0])) if children else pid


@pytest.mark.parametrize(("user", "uid"), [("0", 1000), ("54321:54321", 54321)])
def test_the_image_serves_is_healthy_and_stops(buildah, image, router, tmp_path, user, uid):
    config = json.loads(run(*buildah, "inspect", "--type=image", image))["Docker"]["config"]
    host, container = router.hosts[0], run(*buildah, "from", "--pull-never", image)
    inside = [*host.enter, *buildah, "run", "--isolation=chroot", f"--user={user}", container, "--"]
    health = [*inside, *config["Healthcheck"]["Test"][1:]]
    with running([*inside, *config["Entrypoint"], *config["Cmd"]], tmp_path, tmp_path / "log") as process:
        with client(2181, host.ip) as zk:
            zk.create("/kept")
        wait_until(lambda: subprocess.run(health, capture_output=True).returncode == 0, min_pause_s=1)
        assert run(*inside, "zkServer.sh", "status") == "Mode: standalone"
        assert "kept" in run(*inside, "zkCli.sh", "ls", "/")
        assert run(*inside, "sh", "-c", "echo ruok | nc -w 5 localhost 2181") == "imok"
        assert "ruok" in run(*inside, "wget", "-qO-", "http://localhost:8080/commands/ruok")
        assert run(*inside, "curl", "--fail", "--silent", "http://localhost:8080/readyz") == "ready"
        server = last_descendant(process.pid)
        assert f"Uid:\t{uid}\t" in Path(f"/proc/{server}/status").read_text()
        os.kill(server, signal.SIGTERM)
        assert process.wait(TIMEOUT_S) == 0
    assert subprocess.run(health, capture_output=True).returncode == 1
