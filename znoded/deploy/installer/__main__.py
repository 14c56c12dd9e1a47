"""The installer's command line. install.sh passes the server to install and where its files go, then user options."""

from __future__ import annotations

import argparse
import json
import os
import sys
from dataclasses import asdict, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NoReturn

from znoded.deploy.installer import actions
from znoded.deploy.installer.changes import Mode, Options, check_cluster, plan_changes
from znoded.deploy.installer.claims import Claims
from znoded.deploy.installer.facts import Claim, Deployment, InstallError, Machine, Peek, Program
from znoded.deploy.installer.inspection import inspect, installed_cluster_id
from znoded.deploy.installer.program import build, install_program, read_program
from znoded.deploy.installer.system import Paths, attempt, succeeds

INTERRUPTED = 130


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        self.exit(1, f"{self.format_help()}\n{message}\n")


def _parse(arguments: list[str]) -> argparse.Namespace:
    summary = "Without an option, a second run installs only keys, certificates and revocations, and restarts nothing."
    parser = _Parser(usage="sh install.sh [OPTION...]", description=summary, allow_abbrev=False)
    playbook = parser.add_argument_group("options for the playbook")
    for group, task, text in (
        (parser, "update", "also install the configuration and the unit, and restart the server if it needs that"),
        (parser, "replace", "overwrite them even if they are edited or another server's, and restart nothing"),
        (parser, "remove", "stop the server, and set its files aside"),
        (playbook, "report", "print the machine's facts as JSON"),
        (playbook, "peek", "print only the member's cluster id and the claim; this needs no bundle"),
        (playbook, "build", "only download and build --program"),
        (playbook, "stop", "stop the server"),
        (playbook, "release", "end the claim of --run"),
    ):
        group.add_argument(f"--{task}", dest="task", action="store_const", const=task, default=Mode.KEYS, help=text)
    parser.add_argument("--program", type=_path, metavar="TAR", help="with --update: znoded.tar, a wheel or a folder")
    parser.add_argument("--restore", type=_backup, metavar="BACKUP", help="restore before the first start")
    parser.add_argument("--identity", type=_identity, metavar="FILE", help="the key that decrypts the backup")
    parser.add_argument("--bootstrap", action="store_true", help="start empty, although the cluster has run before")
    parser.add_argument("--dry-run", action="store_true", help="only check, and say what would change")
    parser.add_argument("--force", action="store_true", help="install over a newer bundle, other members or an edit")
    playbook.add_argument("--run", default="", metavar="ID", help="the roll-out that this is a step of")
    playbook.add_argument("--claim", metavar="ID", help="claim the machine for --run, if its last claim was this one")
    playbook.add_argument("--waited", type=float, default=0, metavar="SECONDS", help="shorten the wait of --peek")
    playbook.add_argument("--join", action="store_true", help="start empty, since other members have the data")
    args = parser.parse_args(arguments)
    if args.program and args.task not in (Mode.UPDATE, "report", "build"):
        raise InstallError("--program needs --update, since it restarts the server")
    if args.task == "build" and not args.program:
        raise InstallError("--build needs --program")
    return args


def _path(text: str) -> Path:
    return Path(text).resolve(strict=True)


def _identity(text: str) -> Path:
    """Return the absolute path of an existing file. It is not resolved, since /dev/stdin may lead to a pipe."""
    os.stat(text)
    return Path(text).absolute()


def _backup(text: str) -> str:
    return text if "://" in text else str(_path(text))


class _Command:
    """One run of install.sh. `scratch` is a private temporary directory."""

    def __init__(self, name: str, paths: Paths, args: argparse.Namespace, scratch: Path) -> None:
        self._name, self._paths, self._args, self._scratch = name, paths, args, scratch
        self._claims = Claims(paths, args.run)
        self._wheels = (paths.bundle.parent if args.run else scratch) / "wheels"  # a roll-out builds them beforehand

    def run(self) -> None:
        args = self._args
        if args.task == "report":
            claim = Claim() if args.dry_run else self._claims.wait()
            print(json.dumps(asdict(replace(self._facts(), claim=claim))))
        elif args.task == "peek":
            claim = Claim() if args.dry_run else self._claims.peek(args.waited)
            print(json.dumps(asdict(Peek(self._name, installed_cluster_id(self._name, self._paths), claim))))
        elif args.dry_run:
            self._describe()
        elif args.claim is not None:
            self._claims.take(args.claim)
        elif args.task == "release":
            self._claims.release()
        else:
            with self._claims.step():
                self._change()

    def _facts(self) -> Machine:
        args = self._args
        program = Program() if args.task == "remove" else read_program(self._paths, args.program, self._wheels)
        machine = inspect(self._name, self._paths, program, args.restore or "")
        if args.run and machine.deployment:  # the planner checks the operator's copy, which a restore changes
            return replace(machine, deployment=Deployment())
        return machine

    @property
    def _options(self) -> Options:
        args = self._args
        return Options(Mode(args.task), args.force, bool(args.restore), args.bootstrap, args.join)

    def _describe(self) -> None:
        """Print the pending changes for --dry-run."""
        if self._args.task in list(Mode):
            changes = plan_changes(self._facts(), self._options)
            sys.stderr.writelines(f"{each}\n" for each in changes.warnings)
            print(f"{self._name}: changes: {' '.join(changes.names) or 'none'}")

    def _change(self) -> None:
        args, paths = self._args, self._paths
        if args.task == "build":
            build(paths, args.program, self._wheels)
        elif args.task == "stop":
            actions.stop(paths)
        elif args.task != "remove":
            self._install()
        elif (paths.etc / f"{self._name}.crt").exists():
            self._remove()

    def _remove(self) -> None:
        try:
            if not self._args.force:
                check_cluster(self._facts())
        except OSError as error:  # a failed disk is a common reason to remove a server
            print(f"warning: the server's cluster is not checked: {error}", file=sys.stderr)
        except InstallError as error:
            raise InstallError(f"{error}\nNothing was changed; --force removes the server all the same.") from error
        actions.remove(self._name, self._paths)

    def _install(self) -> None:
        args, paths, machine = self._args, self._paths, self._facts()
        try:
            changes = plan_changes(machine, self._options)
        except InstallError as error:
            raise InstallError(f"{error}\nNothing was changed.") from error
        sys.stderr.writelines(f"{each}\n" for each in changes.warnings)
        identity = self._scratch / "identity" if args.identity else None
        if identity:
            identity.write_bytes(args.identity.read_bytes())  # it may be a pipe, which is read once
        if changes.program:
            if not machine.program.is_built:
                build(paths, args.program, self._wheels)
            actions.stop(paths)
            install_program(paths, self._wheels, machine.program.wanted)
        installation = actions.Installation(paths, machine, self._options.mode, changes)
        installation.prepare()
        if changes.restore:
            installation.restore(args.restore, identity)
        installation.put_files()
        installation.start()


def main(name: str, *arguments: str) -> int:
    count = len(Paths._fields)
    paths = Paths(*(Path(each).absolute() for each in arguments[:count]))
    try:
        args = _parse(list(arguments[count:]))
        if attempt("id", "-u").stdout.strip() != "0":
            raise InstallError(f"run this as root: sudo sh {paths.bundle}/install.sh")
        if not succeeds("systemctl", "show", "--property=Version"):
            raise InstallError("this machine does not run systemd; nothing was installed")
        os.chdir(paths.bundle)
        os.umask(0o022)
        with TemporaryDirectory() as scratch:
            _Command(name, paths, args, Path(scratch)).run()
    except (InstallError, OSError) as error:
        print(error, file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return INTERRUPTED
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
