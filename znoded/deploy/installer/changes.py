"""Decides what the installer changes on a machine, and rejects unsafe changes. No I/O; roll-outs use it too."""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import StrEnum, auto

from znoded.common.bootstrap_marks import BOOTSTRAP, FIRST_START
from znoded.deploy.installer.facts import (
    Files,
    InstallError,
    Machine,
    is_too_old,
    member_lists_in,
    members_text,
    parse_members,
)

FORCE = "To install it all the same, give --force, or to the playbook -e force=true."


class Mode(StrEnum):
    """What to install: only keys (KEYS), also the configuration and unit (UPDATE), or those despite edits (REPLACE)."""

    KEYS = auto()
    UPDATE = auto()
    REPLACE = auto()


@dataclass(frozen=True)
class Options:
    """The installer's options. `join` says that other members have the data, so this member may start empty."""

    mode: Mode = Mode.UPDATE
    force: bool = False
    restore: bool = False
    bootstrap: bool = False
    join: bool = False


@dataclass(frozen=True)
class Changes:
    """The changes that the installer will make on one machine. Even with none, it starts a stopped server."""

    program: bool = False
    restore: bool = False
    files: bool = False
    configuration: bool = False
    unit: bool = False
    restart: bool = False
    #: The marker file to create in the data directory, which lets this member bootstrap; empty for none.
    mark: str = ""
    warnings: tuple[str, ...] = ()

    @property
    def names(self) -> list[str]:
        return [name for name, value in vars(self).items() if value is True]


def plan_changes(machine: Machine, options: Options) -> Changes:
    """Return the changes that install the server's new files on `machine`. Raises InstallError to refuse them."""
    bundle, installed, record = machine.bundle, machine.installed, machine.record
    _check_program(machine, options.mode)
    if options.mode is not Mode.REPLACE:
        check_identity(machine)
    restore, mark = _plan_data(machine, options)
    program = options.mode is Mode.UPDATE and machine.program.changes
    warnings = machine.program.config_warnings
    if machine.is_restored and machine.data.has_tree:
        warnings += (f"{machine.name} was restored from this backup before, and keeps the data that it has now.",)
    if installed is None:
        return Changes(
            program, restore, files=True, configuration=True, unit=True, restart=True, mark=mark, warnings=warnings
        )
    if not options.force and (objection := _objection(machine, installed, options.mode)):
        raise InstallError(f"{objection} {FORCE}")

    files = bool(machine.new_files) or not record.is_deployed
    configuration = bundle.configuration.checksum != installed.configuration.checksum
    if options.mode is Mode.KEYS:
        if configuration:
            warnings += ("The installed znoded.toml differs from the bundle's, and stays; --update installs that.",)
        return Changes(restore=restore, files=files, unit=not installed.unit, mark=mark, warnings=warnings)
    unit = bundle.unit != installed.unit
    if unit and options.mode is Mode.UPDATE and installed.unit not in ("", record.unit):
        unit = False
        warnings += ("warning: znoded.service was edited by hand, and stays; delete it to get the bundle's.",)
    has_new_settings = bundle.configuration.settings != installed.configuration.settings
    restart = program or unit or has_new_settings or record.is_restart_due
    if restart and _runs_without_files(machine) and not options.force:
        raise InstallError(
            f"{machine.name} runs, but its data directory is gone, and a restart could lose the last copy. Do what "
            f"`znoded status` says first. {FORCE}"
        )
    return Changes(program, restore, files, configuration, unit, restart, mark, warnings)


def check_identity(machine: Machine) -> None:
    """Raise InstallError if the machine's files or data belong to a different server or cluster than the bundle."""
    if machine.has_other_server:
        raise InstallError(
            f"The machine has the files of another server than {machine.name}. Correct the host in cluster.toml. If "
            "that server is to go, remove it first, in a roll-out of its own or with its install.sh --remove; "
            "--replace overwrites its files."
        )
    wanted, data = machine.bundle.configuration, machine.data
    own = [each.number for each in wanted.members if each.peer == wanted.peer]
    if own and data.cluster_id and not data.is_seed and data.number not in (None, *own):
        raise InstallError(
            f"{wanted.data_dir} has the data of member {data.number}. Correct the host, or move it away; --replace "
            "installs beside it."
        )
    check_cluster(machine)


def check_cluster(machine: Machine) -> None:
    """Raise InstallError if the installed server is in another cluster than the one that the bundle was deployed on."""
    if machine.deployment and machine.installed:
        peers = [each.peer for each in machine.installed.configuration.members]
        machine.deployment.check(machine.name, machine.cluster_id, peers)


def is_older(bundle: Files, installed: Files) -> bool:
    """Return whether the files to install, `bundle`, are an earlier version of `installed`, or from a stale copy."""
    if not installed.history or installed.history[-1] in bundle.history:
        return False
    return not bundle.history or bundle.history[0] in installed.history


def reverts_settings(machine: Machine) -> bool:
    """Return whether the files to install are the version before the installed one, and differ only in settings."""
    bundle, installed = machine.bundle, machine.installed
    if installed is None or not is_older(bundle, installed) or set(installed.history[-2:]).isdisjoint(bundle.history):
        return False
    has_same_members = bundle.configuration.members == installed.configuration.members
    return has_same_members and not machine.has_new_keys and not machine.program.changes


def _check_program(machine: Machine, mode: Mode) -> None:
    is_replaced = mode is Mode.UPDATE and machine.program.changes
    if machine.is_member and is_too_old(machine.program.release) and (machine.is_running or not is_replaced):
        raise too_old_error(machine.name, machine.program.release)
    if is_replaced:
        return
    if not machine.program.works:
        raise InstallError(
            "The program znoded is missing or broken here: run `znoded init DIR --update --program CHECKOUT`, and "
            "install its znoded.tar."
        )
    if machine.program.config_error:
        raise InstallError(machine.program.config_error)


def too_old_error(name: str, release: str) -> InstallError:
    """Return the error for a member whose release the upgraded members would refuse."""
    return InstallError(
        f"{name} has znoded {release}, and only members of 0.10.0 or later can be upgraded one at a time. Either take "
        "a backup, stop all servers (`ansible members:proxies -b -a 'systemctl stop znoded'`), and roll out with this "
        "release as --program. Or first upgrade to 0.10.0, with the command `znoded` of that release."
    )


def _runs_without_files(machine: Machine) -> bool:
    """Return whether a member is up without its `meta` file, which even an empty member writes when it starts."""
    is_up = machine.is_member and machine.is_running and not machine.is_peer_port_closed
    return is_up and not machine.installed_data.exists


def _plan_data(machine: Machine, options: Options) -> tuple[bool, str]:
    """Return whether to restore a backup, and which file to create to let the member bootstrap ("" for none)."""
    data = machine.installed_data if options.mode is Mode.KEYS else machine.data
    if data.has_tree and options.restore and not machine.is_restored:
        raise has_data_error(machine)
    if data.has_tree or not machine.is_member or options.join:
        return False, ""
    if options.restore:
        return True, ""
    if options.bootstrap or not machine.shows_earlier_run:
        mark = BOOTSTRAP if options.bootstrap else FIRST_START
        return False, "" if mark in data.marks else mark
    has_peer = not set(machine.running_peers).isdisjoint(machine.bundle.configuration.other_peers)
    if not (machine.is_running or has_peer or machine.installed_data.has_tree):
        raise InstallError(
            f"{machine.name} has no data, and no other member runs, but the cluster has run before. Start a member "
            "that has data, or give --restore BACKUP; --bootstrap starts with an empty tree."
        )
    return False, ""


def has_data_error(machine: Machine) -> InstallError:
    """Return the error for an attempt to restore over a member's existing data."""
    return InstallError(
        f"{machine.name} has data in {machine.bundle.configuration.data_dir}, so nothing was restored. To replace it, "
        "stop all members and move it away."
    )


def _objection(machine: Machine, installed: Files, mode: Mode) -> str:
    """Return why not to install without --force, such as outdated files or manual edits; "" if there is no reason."""
    bundle = machine.bundle
    has_failed = machine.record.is_restart_due and not machine.is_running
    if is_older(bundle, installed) and not (has_failed and reverts_settings(machine)):
        return (
            f"This bundle of {machine.name} is older than the installed one, or from a stale copy of the cluster's "
            "directory. Use the current directory."
        )
    if mode is not Mode.REPLACE and (objection := _trust_objection(machine, installed, mode)):
        return objection
    if mode is not Mode.KEYS and machine.installed_data.exists and not _has_current_members(machine, installed):
        old, new = (members_text(each.configuration.members) for each in (installed, bundle))
        return (
            f"This bundle would change the members from {old} to {new}. Correct cluster.toml, or use `znoded members` "
            "first."
        )
    if mode is Mode.UPDATE and (edits := _hand_edits(machine, installed)):
        return f"The installed znoded.toml was edited by hand:\n{edits}\nPut that into cluster.toml, or undo it."
    if mode is Mode.UPDATE and machine.installed_data.exists and not machine.data.exists:
        old, new = (each.configuration.data_dir for each in (installed, bundle))
        return f"The data is in {old}, and this bundle names {new}. Stop the server, and move it first."
    return ""


def _trust_objection(machine: Machine, installed: Files, mode: Mode) -> str:
    bundle = machine.bundle
    if bundle.trusted != installed.trusted and not (bundle.trusts(installed) and installed.trusts(bundle)):
        return "The machine has another CA than this bundle: it is another cluster's, or has missed a step of a new CA."
    for name in machine.edited_ca_files:
        if name == "ca.crt" or mode is Mode.UPDATE:
            return f"The installed {name} was edited by hand. Append its further CAs to the directory's ca.crt."
    return ""


def _has_current_members(machine: Machine, installed: Files) -> bool:
    """Return whether the member list to install equals the installed or the running one, or is a later version.

    A changed list changes the membership at the next restart, so a stale one must not be installed.
    """
    old, new = (each.configuration.members for each in (installed, machine.bundle))
    live = parse_members(machine.live_members)
    if old in ((), new) or new == live:
        return True
    generated, recorded = member_lists_in(machine.bundle.history), list(map(parse_members, machine.record.member_lists))
    if new[: len(old)] == old and not any(set(new) <= set(each) for each in generated + recorded):
        return True  # members were added to the bundle by hand
    is_undone_edit = new not in generated and new in recorded
    is_successor = set(installed.history[-1:]) <= set(machine.bundle.history)
    return is_successor and not is_undone_edit and (old in generated or live in generated)


def _hand_edits(machine: Machine, installed: Files) -> str:
    """Return the manual edits to the `installed` settings that the new configuration would undo, one per line."""
    last, now, wanted = (set(each.configuration.settings) for each in (machine.record, installed, machine.bundle))
    return "\n".join(shown_settings(now - last - wanted, (wanted & last) - now))


def shown_settings(added: set[str], deleted: set[str]) -> list[str]:
    """Format added and deleted settings as diff lines, hiding the checksums of secrets."""
    lines = [*(f"+ {each}" for each in sorted(added)), *(f"- {each}" for each in sorted(deleted))]
    return [re.sub("= sha256:.*", "= ...", each) for each in lines]
