"""The directories that a pod's volumes stand for."""

from __future__ import annotations

import base64
from pathlib import Path

from tests.systems.kubernetes.control_plane import ApiError, ControlPlane


class Volumes:
    """A claim is a directory for as long as it exists."""

    def __init__(self, plane: ControlPlane, pod: dict, own_directory: Path, claims_directory: Path) -> None:
        self._plane = plane
        self._pod = pod
        self._namespace = f"namespaces/{pod['metadata']['namespace']}"
        self._own_directory = own_directory
        self._claims_directory = claims_directory

    def prepare(self) -> dict[str, Path]:
        """By name, with today's files. Raises ApiError while a claim, Secret or ConfigMap is missing."""
        paths = {}
        for volume in self._pod["spec"]["volumes"]:
            claim = volume.get("persistentVolumeClaim")
            path = self._claim(claim["claimName"]) if claim else self._own_directory / volume["name"]
            path.mkdir(parents=True, exist_ok=True)
            for source in volume.get("projected", {}).get("sources", [volume]):
                for name, content in self._files(source).items():
                    _write(path, name, content, (volume.get("secret") or {}).get("defaultMode", 0o644))
            paths[volume["name"]] = path
        return paths

    def _claim(self, name: str) -> Path:
        metadata = self._plane.call("GET", f"{self._namespace}/persistentvolumeclaims/{name}")["metadata"]
        if "deletionTimestamp" in metadata:
            raise ApiError(f"the claim {name} is being deleted")
        return self._claims_directory / metadata["uid"]

    def _files(self, source: dict) -> dict[str, bytes]:
        if wanted := source.get("secret"):
            data = self._plane.call("GET", f"{self._namespace}/secrets/{wanted['secretName']}")["data"]
            return _chosen({key: base64.b64decode(value) for key, value in data.items()}, wanted)
        if wanted := source.get("configMap"):
            data = self._plane.call("GET", f"{self._namespace}/configmaps/{wanted['name']}")["data"]
            return _chosen({key: value.encode() for key, value in data.items()}, wanted)
        if wanted := source.get("serviceAccountToken"):
            path = f"{self._namespace}/serviceaccounts/{self._pod['spec']['serviceAccountName']}/token"
            return {wanted["path"]: self._plane.call("POST", path, {"spec": {}})["status"]["token"].encode()}
        items = source.get("downwardAPI", {}).get("items", [])
        return {item["path"]: field_of(self._pod, item).encode() for item in items}


def field_of(pod: dict, reference: dict) -> str:
    return pod["metadata"][reference["fieldRef"]["fieldPath"].removeprefix("metadata.")]


def _chosen(files: dict[str, bytes], wanted: dict) -> dict[str, bytes]:
    return {item["path"]: files[item["key"]] for item in wanted["items"]} if "items" in wanted else files


def _write(volume: Path, name: str, content: bytes, mode: int) -> None:
    """A link through `..data`, as in Kubernetes."""
    target = volume / "..data" / name
    target.parent.mkdir(exist_ok=True)
    target.unlink(missing_ok=True)
    target.write_bytes(content)
    target.chmod(mode)
    if not (volume / name).is_symlink():
        (volume / name).symlink_to(f"..data/{name}")
