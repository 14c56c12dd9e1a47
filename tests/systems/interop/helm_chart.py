"""Renders the Helm chart, and lays out the files that the kubelet would give each of its pods."""

from __future__ import annotations

import base64
import json
import os
import subprocess
from pathlib import Path
from typing import NamedTuple

import yaml

from tests.deploy.container.base import run
from tests.support.server_process import ROOT

CHART = ROOT / "charts" / "znoded"
HELM_DIRECTORY = ROOT / ".cache" / "helm" / "bin"
EVERYTHING = {
    "proxies": {"replicas": 1},
    "api": {"enabled": True},
    "tls": {"enabled": True, "issuerRef": {"name": "ca"}},
    "monitoring": {"podMonitor": True, "alerts": True, "dashboard": True, "labels": {"release": "prometheus"}},
}


def helm(*arguments: object, values: dict) -> subprocess.CompletedProcess[str]:
    """It is given no cluster to talk to."""
    environment = {**os.environ, "KUBECONFIG": os.devnull, "PATH": f"{HELM_DIRECTORY}:{os.environ['PATH']}"}
    command = ["helm", *map(str, arguments), str(CHART), "--values=-"]
    return subprocess.run(command, input=json.dumps(values), env=environment, capture_output=True, text=True)


def render(values: dict, release: str = "zk") -> dict[tuple[str, str], dict]:
    """Kind and name -> object, in the namespace `infra`."""
    done = helm("template", "--namespace=infra", release, values=values)
    assert done.returncode == 0, done.stderr
    listed = [each for each in yaml.safe_load_all(done.stdout) if each]
    objects = {(each["kind"], each["metadata"]["name"]): each for each in listed}
    assert len(objects) == len(listed)
    return objects


class Pod(NamedTuple):
    """`host` is a member's DNS name, or that of a proxy's Service. The pod's mounts are below `root`."""

    name: str
    host: str
    command: list[str]
    root: Path


def lay_out_pods(objects: dict[tuple[str, str], dict], directory: Path) -> list[Pod]:
    """The members, then the proxies. The certificates that cert-manager would issue are of `directory/pki/ca.crt`."""
    secrets = {name: _files_of(each) for (kind, name), each in objects.items() if kind == "Secret"}
    secrets |= _issue([each["spec"] for (kind, _), each in objects.items() if kind == "Certificate"], directory / "pki")
    pods = []
    for wanted in ("StatefulSet", "Deployment"):
        for name, spec in ((name, each["spec"]) for (kind, name), each in objects.items() if kind == wanted):
            for pod in (f"{name}-{ordinal}" for ordinal in range(spec["replicas"])):
                host = f"{pod}.{spec['serviceName']}" if "serviceName" in spec else name
                command = _mount(spec["template"]["spec"], secrets, directory / pod)
                command = [word.replace("$(POD_NAME)", pod) for word in command]
                pods.append(Pod(pod, f"{host}.infra.svc.cluster.local", command, directory / pod))
    return pods


def _files_of(secret: dict) -> dict[str, str]:
    encoded = secret.get("data", {})
    return secret.get("stringData", {}) | {key: base64.b64decode(value).decode() for key, value in encoded.items()}


def _issue(certificates: list[dict], pki: Path) -> dict[str, dict[str, str]]:
    """With the `openssl` command, from the names and nothing else of each Certificate."""
    pki.mkdir()
    new = ["openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    run(*new, "-subj", "/CN=ca", "-keyout", pki / "ca.key", "-out", pki / "ca.crt")
    issued = {}
    for spec in (*certificates, {"secretName": "client", "commonName": "client", "dnsNames": ["client"]}):
        key, certificate = (pki / f"{spec['secretName']}.{suffix}" for suffix in ("key", "crt"))
        names = ",".join(f"DNS:{name}" for name in spec["dnsNames"])
        signed = ["-CA", pki / "ca.crt", "-CAkey", pki / "ca.key", "-addext", "basicConstraints=CA:FALSE"]
        subject = ["-subj", f"/CN={spec['commonName']}", "-addext", f"subjectAltName={names}"]
        run(*new, *signed, *subject, "-keyout", key, "-out", certificate)
        files = {"tls.key": key, "tls.crt": certificate, "ca.crt": pki / "ca.crt"}
        issued[spec["secretName"]] = {name: path.read_text() for name, path in files.items()}
    return issued


def _mount(pod: dict, secrets: dict[str, dict[str, str]], root: Path) -> list[str]:
    """Gives the command. A Secret's files are links through `..data` and readable by all, as in Kubernetes."""

    def moved(text: str) -> str:
        return text.replace("/etc/znoded", f"{root}/etc/znoded").replace("/var/lib/znoded", f"{root}/var/lib/znoded")

    (container,) = pod["containers"]
    volumes = {volume["name"]: volume for volume in pod["volumes"]}
    for mount in container["volumeMounts"]:
        path = root / mount["mountPath"].lstrip("/")
        path.mkdir(parents=True)
        if secret := volumes.get(mount["name"], {}).get("secret"):
            files = secrets[secret["secretName"]]
            (path / "..data").mkdir()
            for item in secret.get("items") or [{"key": key, "path": key} for key in files]:
                (path / "..data" / item["path"]).write_text(moved(files[item["key"]]))
                (path / "..data" / item["path"]).chmod(0o644)
                (path / item["path"]).symlink_to(f"..data/{item['path']}")
    return list(map(moved, container["command"]))
