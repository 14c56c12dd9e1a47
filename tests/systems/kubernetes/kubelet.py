"""In place of the scheduler, the kubelets and the cluster's DNS: runs the pods of one namespace, with names."""

from __future__ import annotations

import subprocess
import threading
from collections import deque
from collections.abc import Callable, Iterable
from pathlib import Path

from tests.faults.partitions.network import Host
from tests.systems.kubernetes.control_plane import ControlPlane
from tests.systems.kubernetes.pod import Pod

POLL_S = 0.25
HOSTS = Path("/etc/hosts")
_OWN_FILES = {"hosts": "127.0.0.1 localhost\n", "nsswitch.conf": "hosts: files\n", "host.conf": "multi on\n"}


def make_etc_private(directory: Path) -> None:
    """In a mount namespace of its own: a writable /etc, whose hosts file is the only source of names."""
    real, own = directory / "real", directory / "own"
    real.mkdir()
    own.mkdir()
    subprocess.run(["mount", "-n", "--rbind", "/etc", real], check=True)
    for path in real.iterdir():
        if path.name not in (*_OWN_FILES, "znoded"):
            (own / path.name).symlink_to(path)
    for name, text in _OWN_FILES.items():
        (own / name).write_text(text)
    subprocess.run(["mount", "-n", "--bind", own, "/etc"], check=True)


class Kubelet:
    """`images` maps a tag to a directory of programs; no other can be pulled. Each new pod gets another address."""

    def __init__(
        self, plane: ControlPlane, namespace: str, hosts: Iterable[Host], images: dict[str, Path], directory: Path
    ) -> None:
        self.thread = threading.Thread(target=self._run, daemon=True)
        self.pods: dict[str, Pod] = {}
        self.images = images
        #: The names of the pods whose containers are not started.
        self.held: set[str] = set()
        #: Called after a pod's hook, before it gets SIGTERM.
        self.before_stop: Callable[[Pod], None] = lambda pod: None
        self.directory = directory
        self._plane, self._namespace = plane, namespace
        self._free = deque(hosts)
        self._is_closed = threading.Event()

    def _run(self) -> None:
        while not self._is_closed.wait(POLL_S):
            self._update(self._list("pods"))
            self._publish_names(self._list("services"))
        self._update([])

    def close(self) -> None:
        self._is_closed.set()
        self.thread.join()

    def _list(self, kind: str) -> list[dict]:
        return self._plane.call("GET", f"namespaces/{self._namespace}/{kind}")["items"]

    def _update(self, manifests: list[dict]) -> None:
        pods, by_uid = dict(self.pods), {each["metadata"]["uid"]: each for each in manifests}
        for pod in self.pods.values():
            if pod.uid in by_uid:
                pod.manifest = by_uid.pop(pod.uid)
            else:
                pod.is_gone = True
                pod.thread.join()
                self._free.append(pods.pop(pod.name).host)
        for manifest in by_uid.values():
            pod = Pod(self._plane, manifest, self._free.popleft(), self.directory, self._programs, self.before_stop)
            pods[pod.name] = pod
            pod.thread.start()
        self.pods = pods

    def _programs(self, pod: Pod) -> Path | None:
        return None if pod.name in self.held else self.images.get(pod.container["image"].partition(":")[2])

    def _publish_names(self, services: list[dict]) -> None:
        """A Service's name has the addresses of its endpoints, in place of a cluster IP."""
        lines = [_OWN_FILES["hosts"]]
        for service, pod in ((service, pod) for service in services for pod in self.pods.values()):
            name, spec = service["metadata"]["name"], service["spec"]
            is_listed = spec.get("publishNotReadyAddresses") or (pod.is_ready and not pod.is_deleted)
            if pod.has_address and is_listed and spec["selector"].items() <= pod.manifest["metadata"]["labels"].items():
                host = f"{pod.name}.{name}" if pod.manifest["spec"].get("subdomain") == name else name
                short = f"{host}.{self._namespace}.svc"
                lines.append(f"{pod.host.ip} {short}.cluster.local {short} {host}\n")
        _replace(HOSTS, "".join(lines))
        for pod in self.pods.values():
            # A pod knows its own full name, whatever the Services are.
            subdomain = pod.manifest["spec"].get("subdomain")
            own = f"{pod.host.ip} {pod.name}.{subdomain}.{self._namespace}.svc.cluster.local\n" if subdomain else ""
            _replace(pod.etc / HOSTS.name, "".join([*lines, own]))


def _replace(path: Path, text: str) -> None:
    if path.read_text() != text:
        path.with_suffix(".new").write_text(text)
        path.with_suffix(".new").replace(path)
