"""Exports a tree as a data directory from which ZooKeeper 3.8 and 3.9 can start (protocol.md 14.6)."""

from __future__ import annotations

import hmac
import os
import shutil
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from pathlib import Path

from znoded.common.atomic_file import atomic_file
from znoded.common.lock_queue import DELAY_ROOT as LOCK_DELAY
from znoded.common.units import counted
from znoded.common.volume import contents_of
from znoded.config.old_ensemble import MAX_BUFFER_BYTES
from znoded.migrate.checks.named import Check, Problem
from znoded.migrate.errors import MigrationError, quote_path
from znoded.migrate.files.data_dir import FOLDER
from znoded.tree.create import CONTAINER
from znoded.tree.sessions import Session, split_id, zookeeper_password
from znoded.tree.tree import Tree
from znoded.tree.znode import data_bytes_of
from znoded.zab_raft.storage.files import Files

#: The server id whose session ids start with 0xFF, the byte that also marks a TTL node.
_TTL_SERVER = 255
SESSIONS_SHOWN = 50


def check_target(out_dir: str) -> None:
    """Raise MigrationError unless the directory is new or empty: ZooKeeper would mix old files with the export."""
    if os.path.lexists(out_dir) and (not os.path.isdir(out_dir) or contents_of(out_dir) - {"myid"}):
        raise MigrationError(f"{out_dir} is not an empty directory; name a new or empty one")


def check_writable(out_dir: str) -> None:
    """Raise OSError unless a file can be created in `out_dir`, or in its nearest ancestor if it does not exist."""
    path = Path(out_dir).absolute()
    existing = next(each for each in (path, *path.parents) if os.path.lexists(each))
    try:
        with tempfile.TemporaryFile(dir=existing) as file:
            file.write(b"\0")
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(existing)) from error


def why_not_exportable(tree: Tree) -> str:
    """Return why the tree cannot be exported, or "" if it can.

    An export is refused while a tenant's subtree is being moved between clusters. Otherwise both ZooKeeper and the
    other cluster would accept writes to that subtree.
    """
    names = ", ".join(map(quote_path, tree.moves.unfinished()))
    return names and f"the move of tenant {names} is unfinished; finish or abort it with znoded tenant move"


def role_problems(tree: Tree) -> list[Problem]:
    """Return a problem if tenants' roles protect znodes. ZooKeeper ignores roles, so an export would open those."""
    tenants = tree.tenants.by_name.values() if tree.tenants is not None else ()
    names = sorted(each.name for each in tenants if each.policy.roles is not None or each.policy.prefixes)
    if not names:
        return []
    text = (
        f"ZooKeeper ignores the roles of {counted(len(names), 'tenant')} (such as {quote_path(names[0])}), so others "
        "could get at those znodes: protect them with `znoded acl` if need be, and add --waive tenant-roles"
    )
    return [Problem(Check.TENANT_ROLES, text)]


def write_export(out_dir: str, zxid: int, snapshot: Iterable[bytes]) -> Path:
    """Write a snapshot's chunks to `version-2/snapshot.<zxid>`, atomically and durably. Return the file's path."""
    check_target(out_dir)
    folder, files = Path(out_dir, FOLDER), Files()
    path = folder / f"snapshot.{zxid:x}"
    with ExitStack() as on_error:
        on_error.callback(shutil.rmtree, folder if os.path.isdir(out_dir) else out_dir, ignore_errors=True)
        os.makedirs(out_dir, mode=0o700, exist_ok=True)
        folder.mkdir(mode=0o700)
        with atomic_file(path, 0o666) as file:
            file.writelines(snapshot)
        for directory in (folder.parent, folder.absolute().parent.parent):
            files.sync_directory(str(directory))
        on_error.pop_all()
    return path


def export_report(tree: Tree) -> list[str]:
    """Return report lines that list the sessions lost by an export, and the settings that ZooKeeper will need."""
    return [*_session_lines(lost_sessions(tree)), *(f"note: {line}" for line in requirements(tree))]


def _session_lines(lost: list[Session]) -> Iterator[str]:
    if not lost:
        yield "all sessions will survive"
        return
    yield f"{len(lost)} sessions will not survive: ZooKeeper does not accept their passwords."
    yield "Their clients are told that they expired, and their ephemeral znodes go after the session timeout."
    for session in sorted(lost, key=lambda session: not session.ephemerals)[:SESSIONS_SHOWN]:
        owned = session.ephemerals
        example = f": {len(owned)} ephemeral znodes, such as {quote_path(min(owned))}" if owned else ""
        yield f"  {session.id % (1 << 64):#x}{example}"
    if len(lost) > SESSIONS_SHOWN:
        yield f"  and {len(lost) - SESSIONS_SHOWN} more"


def lost_sessions(tree: Tree) -> list[Session]:
    """Return the sessions that ZooKeeper cannot resume, because it would have issued a different password."""
    return [
        session
        for session in tree.sessions.values()
        if not hmac.compare_digest(session.password, zookeeper_password(session.id))
    ]


def requirements(tree: Tree) -> Iterator[str]:
    """Yield a note for each setting that ZooKeeper needs for this tree, and each feature in use that it lacks."""
    if timed := sum(kind != CONTAINER for kind in tree.kinds.values()):
        yield f"{timed} znodes have a TTL: set extendedTypesEnabled=true in zoo.cfg, or ZooKeeper deletes them at start"
    if any(session.ephemerals and split_id(session.id)[0] == _TTL_SERVER for session in tree.sessions.values()):
        yield (
            f"a session of server {_TTL_SERVER} owns ephemeral znodes, which ZooKeeper cannot load with "
            "extendedTypesEnabled=true: leave that off, or end the session and export again"
        )
    if (largest := max(map(data_bytes_of, tree.nodes.values()))) > MAX_BUFFER_BYTES:
        yield f"the largest value has {largest} bytes: start ZooKeeper and its clients with a larger -Djute.maxbuffer"
    if tree.quotas and tree.options.enforce_quota:
        yield "ZooKeeper enforces the hard limits of quotas only with enforceQuota=true in zoo.cfg"
    if LOCK_DELAY in tree.children:
        yield f"ZooKeeper has no lock-delay: it ignores {LOCK_DELAY.decode()} and frees {len(tree.kept)} delayed locks"
    if moved := len(tree.moves.hidden):
        yield f"ZooKeeper does not block the names of {moved} tenants that moved away: clients can use them again"
    if tree.tenants is not None and tree.tenants.by_name:
        yield (
            f"ZooKeeper ignores the policies of {len(tree.tenants.by_name)} tenants: only ACLs protect their znodes "
            "there, and the policies themselves, which may hold password hashes"
        )
