"""The release `znoded` in a namespace of its own, as its operator and its clients see it."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Callable
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from tests.support.server_process import ROOT
from tests.support.waiting import wait_until
from tests.systems.interop.helm_chart import CHART
from tests.systems.kubernetes.control_plane import ControlPlane
from tests.systems.kubernetes.kubelet import Kubelet
from tests.systems.kubernetes.pod import Pod
from tests.systems.kubernetes.writer import Writer

TIMEOUT_S = 600
#: There is no kubelet for `kubectl exec` to ask, and each test has its own namespace.
_SHELL = """
kubectl() {
    if [ "$1" != exec ]; then command kubectl --namespace "$HELM_NAMESPACE" "$@"; return; fi
    if [ "$2" = -i ]; then shift; fi
    sh "exec-$2" "${@:4}"
}
"""


class Release:
    """`harmful_stops` names each member that was stopped while the quorum needed it."""

    def __init__(self, plane: ControlPlane, namespace: str, kubelet: Kubelet) -> None:
        self.plane, self.namespace, self.kubelet = plane, namespace, kubelet
        self.writer = Writer(f"znoded.{namespace}.svc.cluster.local:2181")
        self.harmful_stops: list[str] = []
        kubelet.before_stop = self._judge_stop
        (kubelet.directory / "charts").symlink_to(CHART.parent)

    def shell(self, script: str, *, fails: bool = False) -> str:
        """What a script with helm and kubectl prints; with `fails`, its error."""
        done = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", _SHELL + script],
            env=self.plane.environment | {"HELM_NAMESPACE": self.namespace},
            cwd=self.kubelet.directory,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
        )
        assert bool(done.returncode) == fails, f"{script}\n{done.stdout}{done.stderr}"
        return done.stderr if fails else done.stdout

    def install(self, values: str = "", chart: Path = CHART) -> None:
        self.shell(f"helm install znoded {chart} --set '{values}'")

    def upgrade(self, values: str = "", *, fails: bool = False) -> str:
        return self.shell(f"helm upgrade znoded {CHART} --reuse-values --set '{values}'", fails=fails)

    def follow(self, heading: str) -> None:
        """Run the commands of a section of the manual."""
        section = (ROOT / "docs/operate/kubernetes.md").read_text().partition(f"# {heading}\n")[2].partition("\n#")[0]
        blocks = re.findall(r"^```sh\n(.*?)^```", section, re.M | re.S)
        assert blocks, heading
        self.shell("".join(blocks))

    def pod(self, ordinal: int) -> Pod:
        return self.kubelet.pods[f"znoded-{ordinal}"]

    def uids(self) -> dict[str, str]:
        return {name: pod.uid for name, pod in self.kubelet.pods.items()}

    def wait(self, condition: Callable[[], object]) -> None:
        def holds() -> object:
            assert self.kubelet.thread.is_alive()
            return condition()

        wait_until(holds, self._state, timeout_s=TIMEOUT_S / 2, ignoring=KeyError, min_pause_s=0.3)

    def hold(self, ordinal: int) -> None:
        """Kill a member and keep it down, until Kubernetes knows."""
        self.kubelet.held.add(f"znoded-{ordinal}")
        self.pod(ordinal).kill()
        self.shell(f"kubectl wait pod/znoded-{ordinal} --for=condition=Ready=false --timeout={TIMEOUT_S}s")

    def settle(self, members: int) -> None:
        """Wait until all pods are up to date and so many members vote, and check the writes and the stops."""

        def has_settled() -> bool:
            path = f"/apis/apps/v1/namespaces/{self.namespace}"
            sets = [each for kind in ("statefulsets", "deployments") for each in self._items(f"{path}/{kind}")]
            pods = self.kubelet.pods.values()
            return (
                all(map(_is_rolled_out, sets))
                and len(pods) == sum(each["spec"]["replicas"] for each in sets)
                and all(pod.is_ready and not pod.is_deleted for pod in pods)
                and all(_voters(self.pod(each)) == [True] * members for each in range(members))
            )

        self.wait(has_settled)
        self.writer.check()
        assert not self.harmful_stops

    def _items(self, path: str) -> list[dict]:
        return self.plane.call("GET", path)["items"]

    def _judge_stop(self, pod: Pod) -> None:
        """One or two voters cannot spare one, and `replicas: 0` is meant to stop all."""
        sets = self._items(f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets")
        voters = _voters(pod)
        if any(each["spec"]["replicas"] for each in sets) and len(voters) > 2 and sum(voters) == len(voters) // 2 + 1:
            self.harmful_stops.append(f"{pod.name}, with these voters connected: {voters}")

    def _state(self) -> str:
        return "\n".join(
            f"{pod.name}: ready {pod.is_ready}, deleted {pod.is_deleted}, voters {_voters(pod)}, {pod.log}\n"
            + pod.log.read_text()[-1500:]
            for pod in self.kubelet.pods.values()
        )


def _is_rolled_out(workload: dict) -> bool:
    status, replicas = workload["status"], workload["spec"]["replicas"]
    counts = {status.get(key, 0) for key in ("replicas", "updatedReplicas", "readyReplicas")}
    return status.get("observedGeneration") == workload["metadata"]["generation"] and counts == {replicas}


def _voters(pod: Pod) -> list[bool]:
    """Whether each voter is connected to this one; empty unless it is a voter and has a leader."""
    try:
        with closing(HTTPConnection(pod.host.ip, 8080, timeout=10)) as connection:
            connection.request("GET", "/members")
            view = json.load(connection.getresponse())
    except (OSError, ValueError, HTTPException):
        return []
    voters = {each["number"]: each["connected"] for each in view.get("members", []) if each["phase"] == "voter"}
    return list(voters.values()) if view.get("member") in voters and view["leader"] else []
