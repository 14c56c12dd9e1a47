"""Applies the planned changes to this machine. After an interruption at any point, a second run completes them."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from znoded.common.bootstrap_marks import BOOTSTRAP, DEPLOYED_RECORD, FIRST_START
from znoded.deploy.installer import pem
from znoded.deploy.installer.changes import Changes, Mode
from znoded.deploy.installer.configuration import as_installed
from znoded.deploy.installer.facts import InstallError, Machine, members_text
from znoded.deploy.installer.inspection import backup_checksum, last_configuration, plain_files
from znoded.deploy.installer.system import (
    CA_FILES,
    CONFIG_FILE,
    LIST_FILE,
    UNIT_FILE,
    Paths,
    attempt,
    is_running,
    read,
    run,
    succeeds,
)


class Installation:
    """Installs a server's files. Call `prepare`, optionally `restore`, then `put_files` and `start`, in this order."""

    def __init__(self, paths: Paths, machine: Machine, mode: Mode, changes: Changes) -> None:
        self._paths, self._machine, self._mode, self._changes = paths, machine, mode, changes
        files = machine.installed if machine.installed and mode is Mode.KEYS else machine.bundle
        self._data = paths.etc / (files.configuration.data_dir or paths.state / "data")

    def prepare(self) -> None:
        """Create the symlink to the program, the `znoded` user and the directories."""
        paths = self._paths
        if not paths.link.exists():
            attempt("mkdir", "-p", paths.link.parent)
            if not succeeds("ln", "-sf", paths.program, paths.link):
                print(f"warning: {paths.program} is not on the PATH", file=sys.stderr)
        if not succeeds("id", "znoded"):
            account = ["--system", "--user-group", f"--home-dir={paths.state}", "--shell=/usr/sbin/nologin"]
            run("useradd", *account, "znoded")
        run("install", "-d", "-m", "755", paths.etc, paths.record)

    def restore(self, backup: str, identity: Path | None) -> None:
        """Restore a backup, decrypting it with the key file `identity` if given.

        The systemd unit stays disabled until the restore has succeeded, so that a reboot cannot start an empty member.
        """
        paths, endpoint = self._paths, self._machine.bundle.configuration.s3_endpoint
        options = [f"--identity={identity}"] * bool(identity) + [f"--s3-endpoint={endpoint}"] * bool(endpoint)
        if paths.unit.exists():
            run("systemctl", "disable", "--quiet", "--now", "znoded")
        self._remove_marks()
        run("install", "-d", "-m", "750", paths.state, self._data)
        run("chown", "-R", str(os.getuid()), f"{self._data}/")
        # Record the checksum first, so that a rerun recognizes the data wherever this run is interrupted.
        (paths.record / "restored").write_bytes(backup_checksum(backup))
        done = attempt(paths.program, "restore", backup, "--data-dir", self._data, "--replace", *options)
        run("chown", "-R", "znoded:znoded", paths.state, f"{self._data}/")
        if done.returncode:
            (paths.record / "restored").unlink()
            raise InstallError(done.stderr.strip())
        sys.stderr.write(done.stderr)
        print(f"{self._machine.name} is restored from {backup}.")

    def put_files(self) -> None:
        """Install the TLS files, systemd unit and configuration. Keep copies, to detect manual edits later."""
        paths, changes = self._paths, self._changes
        if changes.restart or changes.mark == BOOTSTRAP:
            (paths.record / "restart").touch()
        if changes.mark != FIRST_START:
            (paths.etc / DEPLOYED_RECORD).touch()
        for name in plain_files(paths):
            self._put(name, self._revocations() if name == LIST_FILE else read(paths.bundle / name))
            if name in CA_FILES:
                shutil.copyfile(paths.bundle / name, paths.record / name)
        if changes.unit:
            run("install", "-m", "644", paths.bundle / UNIT_FILE, paths.unit)
        if read(paths.unit) == read(paths.bundle / UNIT_FILE):
            shutil.copyfile(paths.unit, paths.record / UNIT_FILE)
        self._put_configuration()

    def start(self) -> None:
        """Enable the unit, and start the server, or restart it if it needs that."""
        name, paths, changes = self._machine.name, self._paths, self._changes
        restarts = (self._mode is Mode.UPDATE and changes.restart) or changes.mark == BOOTSTRAP
        starts = restarts or not is_running()
        run("systemctl", "daemon-reload")
        run("systemctl", "enable", "--quiet", "znoded")
        if starts:
            self._check_paths()
        self._prepare_data()
        run("sync", "--file-system", paths.etc)
        if not starts:
            print(f"{name} is running, and uses these certificates for new connections.")
            if changes.restart or self._mode is Mode.REPLACE:
                print("To apply the configuration, run this on one machine at a time: systemctl restart znoded")
            return
        if restarts:
            stop(paths)
        if subprocess.run(["systemctl", "start", "znoded"]).returncode:
            journal = attempt("journalctl", "--no-pager", "--lines=20", "--unit=znoded").stdout
            raise InstallError(f"{journal}{name} does not start. systemd keeps trying; correct the cause above.")
        (paths.record / "restart").unlink(missing_ok=True)
        print(f"{name} is running, and starts at boot. Its log: journalctl -u znoded")

    def _put(self, name: str, content: bytes) -> None:
        """Atomically replace a file in the configuration directory, since a running server may read it at any time."""
        temporary = self._paths.etc / f"{name}.new"
        temporary.unlink(missing_ok=True)
        temporary.touch(0o640)
        temporary.write_bytes(content)
        run("chgrp", "znoded", temporary)
        run("sync", temporary)
        temporary.replace(self._paths.etc / name)

    def _revocations(self) -> bytes:
        """Return the bundle's ca.crl merged with the installed one, so that an older bundle cannot un-revoke a key."""
        paths, bundled = self._paths, read(self._paths.bundle / LIST_FILE)
        if not (further := pem.further_lists(read(paths.etc / LIST_FILE), bundled)):
            return bundled
        merged = further + pem.lists_as_pem(bundled)
        with TemporaryDirectory() as trial:
            for path in set(paths.bundle.iterdir()) - {paths.bundle / LIST_FILE}:
                Path(trial, path.name).symlink_to(path)
            Path(trial, LIST_FILE).write_bytes(merged)
            if succeeds(paths.program, "check-config", "--file-only", Path(trial, CONFIG_FILE)):
                print(f"{paths.etc / LIST_FILE} has a revocation list that this bundle lacks; both now count.")
                return merged
        print(f"{paths.etc / LIST_FILE} was damaged, and is now this bundle's. If there is a newer one, install that.")
        return bundled

    def _put_configuration(self) -> None:
        paths, machine = self._paths, self._machine
        old, new = read(paths.etc / CONFIG_FILE), as_installed(read(paths.bundle / CONFIG_FILE), paths)
        if self._changes.configuration:
            with (paths.record / "members").open("a") as record:
                for files in filter(None, (machine.installed, machine.bundle)):
                    print(members_text(files.configuration.members), file=record)
            if old not in (b"", last_configuration(paths)):
                self._put(f"{CONFIG_FILE}.edited", old)
                print(f"The edited configuration is kept as {paths.etc / CONFIG_FILE}.edited.")
            self._put(CONFIG_FILE, new)
        if self._changes.configuration or old == new:
            self._put(f"{paths.record.name}/{CONFIG_FILE}", new)

    def _check_paths(self) -> None:
        """Raise InstallError if a configured file or directory would keep the server from starting."""
        paths = self._paths
        if Path(f"{paths.unit}.d").exists():
            return  # a systemd drop-in may create more directories
        paths.logs.mkdir(parents=True, exist_ok=True)  # systemd chowns it to the server's user
        check = attempt(paths.program, "check-config", "--strict", paths.etc / CONFIG_FILE)
        if check.returncode:
            raise InstallError(
                f"{check.stdout}{check.stderr}{self._machine.name} is installed, but not started with these files. "
                "Correct the cause above, and run this again."
            )

    def _prepare_data(self) -> None:
        """Set up the files that control whether the member may bootstrap a new cluster.

        DEPLOYED_RECORD forbids a bootstrap, unless a marker file in the data directory allows one. So if this member is
        to bootstrap, the marker is written first.
        """
        if self._changes.mark:
            made = [each for each in (self._data, *self._data.parents) if not each.exists()]
            self._data.mkdir(0o750, parents=True, exist_ok=True)
            (self._data / self._changes.mark).touch()
            run("chown", "znoded:znoded", *made, self._data / self._changes.mark)
            run("sync", "--file-system", self._data)
        elif self._machine.data.cluster_id:
            self._remove_marks()  # releases before 0.8 leave them
        elif self._machine.data.is_seed:
            run("chown", "-R", "znoded:znoded", f"{self._data}/")  # after an interrupted restore, root owns them
        (self._paths.etc / DEPLOYED_RECORD).touch()

    def _remove_marks(self) -> None:
        for name in BOOTSTRAP, FIRST_START:
            (self._data / name).unlink(missing_ok=True)


def stop(paths: Paths) -> None:
    """Stop the server, even if systemd keeps restarting it."""
    if paths.unit.exists() or is_running():
        run("systemctl", "stop", "znoded")


def remove(name: str, paths: Paths) -> None:
    """Stop and disable the server, and rename its data and configuration directories to `*.removed-TIME`."""
    run("systemctl", "disable", "--quiet", "--now", "znoded")
    suffix, data = time.strftime("removed-%Y%m%dT%H%M%S"), paths.state / "data"
    if data.exists() and not succeeds("mv", data, f"{data}.{suffix}"):
        print(f"Empty {data} before you use it again.")
    run("mv", paths.etc, f"{paths.etc}.{suffix}")
    paths.unit.unlink(missing_ok=True)
    print(f"{name} is stopped and disabled. Its files now end in .{suffix}.")
