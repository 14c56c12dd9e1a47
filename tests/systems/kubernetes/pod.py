"""One pod: its container as a process in network, mount and PID namespaces of its own, its probes and its stop."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from tests.faults.partitions.network import Host
from tests.systems.kubernetes.control_plane import ADDRESS, PORT, ApiError, ControlPlane
from tests.systems.kubernetes.volumes import Volumes, field_of

TICK_S = 0.1
BACKOFF_S = 3.0
#: The other mount points are made in the private /etc. /tmp stays as it is, since the checkout may be there.
SCRATCH = ("/var/lib", "/run")


class Probe:
    """`is_up` is None until it has passed once, or failed too often."""

    def __init__(self, spec: dict | None, container: dict, ip: str) -> None:
        self.is_up = None if spec else True
        self._spec, self._ip = spec, ip
        self._ports = {port["name"]: port["containerPort"] for port in container.get("ports", [])}
        self._due_s = 0.0
        self._failures = 0

    def tick(self) -> None:
        if self._spec and time.monotonic() >= self._due_s:
            self._due_s = time.monotonic() + self._spec["periodSeconds"]
            self._failures = 0 if self._passes(self._spec["httpGet"]) else self._failures + 1
            if not self._failures or self._failures >= self._spec["failureThreshold"]:
                self.is_up = not self._failures

    def _passes(self, get: dict) -> bool:
        try:
            with closing(HTTPConnection(self._ip, self._ports[get["port"]], self._spec["timeoutSeconds"])) as http:
                http.request("GET", get["path"])
                return http.getresponse().status < 400
        except (OSError, HTTPException):
            return False


class Pod:
    """Runs until the pod is deleted. `programs(pod)` stands for its image, and is None if it cannot start."""

    def __init__(
        self,
        plane: ControlPlane,
        manifest: dict,
        host: Host,
        directory: Path,
        programs: Callable[[Pod], Path | None],
        before_stop: Callable[[Pod], None],
    ) -> None:
        self.name = manifest["metadata"]["name"]
        self.thread = threading.Thread(target=self._run, daemon=True)
        #: The kubelet keeps it up to date.
        self.manifest = manifest
        self.host = host
        self.uid = manifest["metadata"]["uid"]
        self.has_address = self.is_ready = self.is_gone = False
        (self.container,) = manifest["spec"]["containers"]
        self._plane, self._programs, self._before_stop = plane, programs, before_stop
        self._path = f"namespaces/{manifest['metadata']['namespace']}/pods/{self.name}"
        own_directory = directory / "pods" / f"{self.name}-{self.uid}"
        own_directory.mkdir(parents=True)
        self.log = own_directory / "log"
        self.log.touch()
        #: Its own /etc, for the hosts file.
        self.etc = Path(shutil.copytree("/etc", own_directory / "etc", symlinks=True))
        #: Runs its arguments in the container.
        self.exec = directory / f"exec-{self.name}"
        self._volumes = Volumes(plane, manifest, own_directory, directory / "claims")
        self._pid = 0
        self._reported: object = None

    @property
    def is_deleted(self) -> bool:
        return self.is_gone or "deletionTimestamp" in self.manifest["metadata"]

    @property
    def is_running(self) -> bool:
        return bool(self._pid)

    def kill(self, number: int = signal.SIGKILL) -> None:
        if pid := self._pid:
            with suppress(ProcessLookupError):
                os.kill(pid, number)

    def _run(self) -> None:
        while not self.is_deleted:
            with suppress(ApiError):
                volumes = self._volumes.prepare()
                if not self.has_address:
                    binding = {"metadata": {"name": self.name, "uid": self.uid}, "target": {"name": "node"}}
                    self._plane.call("POST", f"{self._path}/binding", binding)
                    self.has_address = True
                if programs := self._programs(self):
                    self._run_container(volumes, programs)
            until_s = time.monotonic() + BACKOFF_S
            while time.monotonic() < until_s and not self.is_deleted:
                time.sleep(TICK_S)
        self.has_address = False
        with suppress(ApiError):
            self._plane.call("DELETE", self._path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})

    def _run_container(self, volumes: dict[str, Path], programs: Path) -> None:
        process = self._start(volumes, programs)
        names = "startupProbe", "livenessProbe", "readinessProbe"
        startup, liveness, readiness = (Probe(self.container.get(name), self.container, self.host.ip) for name in names)
        stopping = None
        while process.poll() is None:
            for probe in (liveness, readiness) if startup.is_up else (startup,):
                probe.tick()
            self._report(bool(startup.is_up and readiness.is_up))
            if self.is_gone:
                self.kill()
            elif not stopping and (self.is_deleted or False in (startup.is_up, liveness.is_up)):
                stopping = threading.Thread(target=self._stop, args=[process], daemon=True)
                stopping.start()
            time.sleep(TICK_S)
        self._pid = 0
        if stopping:
            stopping.join()
        self._report(False)

    def _start(self, volumes: dict[str, Path], programs: Path) -> subprocess.Popen:
        variables = {"PATH": f"{programs}:/usr/bin:/bin", "PYTHONUNBUFFERED": "1"}
        variables |= {"KUBERNETES_SERVICE_HOST": ADDRESS, "KUBERNETES_SERVICE_PORT": str(PORT)}
        for each in self.container.get("env", []):
            variables[each["name"]] = each["value"] if "value" in each else field_of(self.manifest, each["valueFrom"])
        command = [re.sub(r"\$\((\w+)\)", lambda m: variables[m[1]], word) for word in self.container["command"]]
        script = [f"mount -n --bind {self.etc} /etc", *(f"mount -n -t tmpfs scratch {path}" for path in SCRATCH)]
        for mount in self.container["volumeMounts"]:
            if (path := mount["mountPath"]) != "/tmp":
                access = "-r" if mount.get("readOnly") else "-w"
                script += [f"mkdir -p {path}", f"mount -n {access} --bind {volumes[mount['name']]} {path}"]
        script += ["echo >&2 started", 'exec "$@" 2>&1']
        isolate = [*self.host.enter, "unshare", "--pid", "--mount-proc", "--fork", "--kill-child"]
        with open(self.log, "a") as log:
            arguments = [*isolate, "sh", "-ec", "\n".join(script), "sh", *command]
            process = subprocess.Popen(arguments, env=variables, cwd="/", stdout=log, stderr=subprocess.PIPE)
        assert (line := process.stderr.readline()) == b"started\n", line
        with suppress(OSError, ValueError):  # it may have exited already
            pid = int(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text())
            enter = ["env", "-i", *map("=".join, variables.items()), "nsenter", f"-t{pid}", "--mount", "--net", "--pid"]
            self.exec.write_text(f'exec {shlex.join(enter)} "$@"\n')
            self._pid = pid
        return process

    def _stop(self, process: subprocess.Popen) -> None:
        """The hook and SIGTERM share the grace period."""
        grace_s = self.manifest["metadata"].get("deletionGracePeriodSeconds", 60)
        until_s = time.monotonic() + grace_s
        with suppress(subprocess.TimeoutExpired):
            if hook := self.container.get("lifecycle", {}).get("preStop"):
                subprocess.run(["sh", self.exec, *hook["exec"]["command"]], capture_output=True, timeout=grace_s)
            self._before_stop(self)
            self.kill(signal.SIGTERM)
            process.wait(max(until_s - time.monotonic(), 0))
        self.kill()

    def _report(self, is_ready: bool) -> None:
        self.is_ready = is_ready
        if self._reported == (state := (is_ready, self.is_running)):
            return
        now = time.strftime("%FT%TZ", time.gmtime())
        container = {"name": self.container["name"], "image": self.container["image"], "ready": is_ready}
        status = {
            "phase": "Running",
            "conditions": [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}],
            "containerStatuses": [container | {"state": {"running" if self.is_running else "waiting": {}}}],
        }
        with suppress(ApiError):
            self._plane.call("PATCH", f"{self._path}/status", {"metadata": {"uid": self.uid}, "status": status})
            self._reported = state
