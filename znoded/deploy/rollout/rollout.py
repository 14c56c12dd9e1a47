"""`znoded rollout`: the commands that the Ansible playbook runs to deploy a cluster. They read and print JSON."""

from __future__ import annotations

import os
import sys
from contextlib import nullcontext
from dataclasses import asdict
from pathlib import Path
from typing import TypeVar

import click

from znoded.cli.output import print_json, warn
from znoded.deploy.init.adoption import derive_cluster_file
from znoded.deploy.init.bundles import INSTALLER, INVENTORY
from znoded.deploy.init.cluster_directory import PROGRAM, deleted_servers, plan_update, read_cluster
from znoded.deploy.init.cluster_file import CLUSTER_FILE, GROUPS, Cluster
from znoded.deploy.init.generated_files import GeneratedFiles
from znoded.deploy.init.inventory import BadInventory, Inventory, parse_inventory
from znoded.deploy.init.pki import Pki
from znoded.deploy.init.preview import preview
from znoded.deploy.installer.system import checksum, read
from znoded.deploy.rollout.decoding import decode
from znoded.deploy.rollout.local_steps import LocalStep, run_step
from znoded.deploy.rollout.playbook_plan import Request, playbook_plan
from znoded.deploy.rollout.targets import packed_bundle, read_targets

T = TypeVar("T")
_directory = click.argument(
    "directory", type=click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path)
)


@click.group()
def rollout() -> None:
    """Plan a roll-out for the playbook deploy.yml. To see a plan: ansible-playbook deploy.yml --check

    Only the playbook of the same release runs these commands.
    """


@rollout.command()
@_directory
@click.argument("inventory_directory", type=Path)
@click.argument("profile")
@click.option("--check", is_flag=True, help="Ignore the edit of cluster.toml if it needs a CA key that is missing.")
def begin(directory: Path, inventory_directory: Path, profile: str, check: bool) -> None:
    """Start a roll-out: print a new run id and the servers to deploy or remove, as JSON.

    The output also has each server's host, and PROFILE, the operator's connection profile. A host is omitted if
    inventory.yml is up to date for it, so that Ansible's inventories may override it. So is the generated profile.
    """
    if (inventory_directory / CLUSTER_FILE).exists() and not inventory_directory.samefile(directory):
        raise click.ClickException(f"the inventory is that of {inventory_directory}; run the playbook in {directory}")
    version, cluster = _version(directory), read_cluster(directory)
    if is_before_edit := check and not _can_sign(directory):
        cluster = _before_edit(directory)
    files = GeneratedFiles(directory)
    inventory, is_edited = _read_inventory(files), files.is_edited(INVENTORY)
    servers = [
        {"name": name, "host": each.names[0], "group": GROUPS[each.kind]} for name, each in cluster.servers.items()
    ]
    servers += [
        {"name": name, "host": host, "group": "removed"} for name, host in deleted_servers(directory, cluster).items()
    ]
    for server in servers:
        hosts = inventory.hosts_of(server["name"])
        if server["host"] in (hosts if is_edited else hosts[:1]):  # an operator may have set ansible_host
            del server["host"]
    program = PROGRAM if (directory / PROGRAM).exists() else ""
    chosen = "" if profile == inventory.profile and not is_edited else profile
    run = {"id": os.urandom(8).hex(), "version": version, "is_before_edit": is_before_edit}
    paths = (directory / each["name"] / INSTALLER for each in servers if each["name"].startswith("member-"))
    installers = {each.parent.name: str(each) for each in paths if each.exists()}  # to claim those outside --limit
    print_json(run | {"servers": servers, "program": program, "profile": chosen, "installers": installers})


@rollout.command()
@_directory
@click.argument("version")
@click.option("--before-edit", is_flag=True, help="Take the files as they were last generated.")
def pack(directory: Path, version: str, before_edit: bool) -> None:
    """Print each server's files, including its keys, as generated from the current cluster.toml.

    DIRECTORY is not changed. VERSION is the checksum of cluster.toml and znoded.tar from `begin`; it must still match.
    """
    cluster = _before_edit(directory) if before_edit else read_cluster(directory)
    with nullcontext() if before_edit else preview(directory) as copy:
        targets = read_targets(copy or directory, cluster, is_preview=copy is not None)
        bundles = {each.name: packed_bundle(copy or directory, each) for each in targets.servers}
    if version != _version(directory):
        raise click.ClickException(f"{CLUSTER_FILE} or {PROGRAM} has changed since this roll-out began; run it again")
    print_json({"targets": asdict(targets), "bundles": bundles})


@rollout.command()
@_directory
def plan(directory: Path) -> None:
    """Read each machine's state as JSON from standard input, and print the next steps of the roll-out.

    Exits with an error if the roll-out cannot proceed safely.
    """
    print_json(playbook_plan(directory, _read_input(Request)))


@rollout.command()
@_directory
def step(directory: Path) -> None:
    """Run one roll-out step on this machine. It is read from standard input, as JSON that `plan` printed."""
    run_step(directory, _read_input(LocalStep))


def _read_inventory(files: GeneratedFiles) -> Inventory:
    """Parse inventory.yml. If that fails, a roll-out could replace the operator's `ansible_host`, so it is refused."""
    try:
        return parse_inventory(files.text(INVENTORY))
    except BadInventory as error:
        raise click.ClickException(
            f"cannot read the hosts in {INVENTORY}: {error}. Nothing was changed. Make it plain YAML, with secrets in "
            "group_vars/ or in !vault values; or delete it, and `znoded init . --update` writes a new one"
        ) from error


def _can_sign(directory: Path) -> bool:
    """Return whether the directory has the CA keys that the edit of cluster.toml needs, and warn if not."""
    new = plan_update(directory).new
    try:
        Pki(directory).check_can_sign(new)
    except click.ClickException as error:
        warn(f"warning: the servers are checked without this edit, which needs a new certificate. {error.message}")
        return False
    return True


def _before_edit(directory: Path) -> Cluster:
    """Return the cluster that the servers' files were last generated for."""
    return read_cluster(directory, derive_cluster_file(Pki(directory)))


def _version(directory: Path) -> str:
    """Return a checksum of cluster.toml and the znoded archive to install, to detect edits during a roll-out."""
    return checksum(read(directory / CLUSTER_FILE) + read(directory / PROGRAM))


def _read_input(kind: type[T]) -> T:
    try:
        return decode(kind, sys.stdin.read())
    except ValueError as error:
        raise click.ClickException(f"the input is not from the playbook of this release: {error}") from error
