"""Kubernetes' etcd, API server and controller manager, on the loopback interface of a private network namespace."""

from __future__ import annotations

import json
import os
import ssl
import subprocess
from contextlib import ExitStack, closing
from http.client import HTTPSConnection
from pathlib import Path

from tests.support.server_process import ROOT
from tests.support.waiting import wait_until
from tests.systems.interop.helm_chart import HELM_DIRECTORY

PROGRAMS = ROOT / ".cache" / "kubernetes" / "bin"
#: The first address of the range for Services, for which the API server makes its certificate.
ADDRESS, PORT = "10.96.0.1", 443
CONTROLLERS = "statefulset,deployment,replicaset,garbagecollector,serviceaccount,pvc-protection,namespace"


class ApiError(OSError):
    """The API server refused a request."""


class ControlPlane:
    """`environment` makes helm and kubectl use it, and nothing else."""

    def __init__(self, directory: Path) -> None:
        self._processes = ExitStack()
        self._directory = directory
        self._token = os.urandom(16).hex()
        self.ca = directory / "certificates" / "apiserver.crt"
        self.environment = {
            "PATH": f"{PROGRAMS}:{HELM_DIRECTORY}:{os.environ['PATH']}",
            "HOME": str(directory),
            "KUBECONFIG": str(directory / "kubeconfig"),
        }

    def start(self) -> None:
        self._write_credentials()
        subprocess.run(["ip", "address", "add", f"{ADDRESS}/32", "dev", "lo"], check=True)
        self._run("etcd", "--unsafe-no-fsync")
        self._run(
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            *(f"--bind-address={ADDRESS}", f"--advertise-address={ADDRESS}", f"--secure-port={PORT}"),
            *("--cert-dir=certificates", "--token-auth-file=tokens", "--authorization-mode=RBAC"),
            *("--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key"),
            *("--service-account-issuer=https://localhost", "--service-cluster-ip-range=10.96.0.0/24"),
            "--endpoint-reconciler-type=none",
        )
        self.wait_for("namespaces/default")
        options = "--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0", f"--controllers={CONTROLLERS}"
        self._run("kube-controller-manager", *options)

    def close(self) -> None:
        self._processes.close()

    def wait_for(self, path: str) -> None:
        what = f"{path}; the logs are in {self._directory}"
        wait_until(lambda: self.call("GET", path), what, timeout_s=300, ignoring=OSError, min_pause_s=0.2)

    def call(self, method: str, path: str, body: object = None) -> dict:
        """`path` is below /api/v1, unless it is absolute."""
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": content_type}
        trust = ssl.create_default_context(cafile=self.ca)
        with closing(HTTPSConnection(ADDRESS, PORT, timeout=60, context=trust)) as connection:
            connection.request(method, os.path.join("/api/v1", path), body and json.dumps(body), headers)
            response = connection.getresponse()
            if response.status >= 300:
                raise ApiError(f"{method} {path}: {response.read().decode()}")
            return json.load(response)

    def _write_credentials(self) -> None:
        subprocess.run(["openssl", "genrsa", "-out", self._directory / "accounts.key"], check=True, capture_output=True)
        (self._directory / "tokens").write_text(f"{self._token},admin,1,system:masters\n")
        cluster = {"server": f"https://{ADDRESS}:{PORT}", "certificate-authority": str(self.ca)}
        kubeconfig = {
            "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self._token}}],
        }
        (self._directory / "kubeconfig").touch(0o600)
        (self._directory / "kubeconfig").write_text(json.dumps(kubeconfig))

    def _run(self, program: str, *arguments: str) -> None:
        with open(self._directory / f"{program}.log", "w") as log:
            command = [PROGRAMS / program, *arguments]
            process = subprocess.Popen(command, cwd=self._directory, env=self.environment, stdout=log, stderr=log)
        self._processes.callback(process.wait)
        self._processes.callback(process.kill)
