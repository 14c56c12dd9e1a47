"""Copies the usable part of a possibly damaged data directory, and reports what is lost. The source is only read."""

from __future__ import annotations

import os
import time
from collections.abc import Iterable, Iterator
from contextlib import closing
from datetime import UTC, datetime
from typing import NamedTuple

import click

from znoded.cli.backup.file_sets import FileSet, meta_if_intact
from znoded.cli.output import printable
from znoded.cli.progress import byte_progress
from znoded.common.volume import paths_in
from znoded.member.offline_tree import drop_history
from znoded.tree.tree import Tree
from znoded.zab_raft.errors import CheckpointDamaged, DirectoryError, LogDamaged
from znoded.zab_raft.storage.checkpoint import Checkpoint
from znoded.zab_raft.storage.crash_probe import probe
from znoded.zab_raft.storage.directory import read_meta
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.log_cut import cut_log
from znoded.zab_raft.storage.recovery import Recovery

MS_PER_S = 1000

accept_loss_option = click.option(
    "--accept-loss", is_flag=True, help="Go on with what is left of damaged files, or with files that were set aside."
)


class UsableData(NamedTuple):
    """Describes the data that `copy_usable` salvaged.

    If there are `faults`, writes may be missing: the copy ends at `last_index`, and the log once reached `known_index`.
    """

    source: FileSet
    faults: list[str]
    last_index: int
    known_index: int

    def report(self) -> Iterator[str]:
        """Yield lines that show the operator the data's source, its faults, and which writes are lost."""
        yield f"read from      {self.source.place}"
        yield from (f"fault          {fault}" for fault in self.faults)
        if self.source.is_outdated:
            yield "lost           all that was written since these files were set aside"
        elif self.known_index > self.last_index:
            yield f"lost           the writes at index {self.last_index + 1} to {self.known_index}, and any later ones"
        elif self.faults:
            yield f"may be lost    any writes after index {self.last_index}"


def copy_usable(path: str, sets: list[FileSet], target: str, verb: str) -> UsableData:
    """Copy the undamaged part of a checkpoint and its log from the data directory `path` to `target`.

    `sets` are its (checkpoint, log) pairs, and the first that yields any data is used. Raises StorageError or OSError.
    """
    if not sets:
        read_meta(path)
    faults: list[str] = []
    for source in sets:
        data = _copy(source, target, verb)
        faults += data.faults
        if data.last_index:
            return data._replace(faults=list(dict.fromkeys(faults)))
        _empty(target, "state", "log")
    why = "; ".join(dict.fromkeys(faults)) or "it has not received any yet"
    raise DirectoryError(
        f"{path} holds no usable data: {why}. Use another member's directory or a backup (`znoded restore BACKUP "
        "--data-dir DATA_DIR --replace`). With neither, new data directories begin an empty tree, whose fencing "
        "tokens start again"
    )


def tree_report(tree: Tree) -> Iterator[str]:
    """Yield lines that summarize a tree: the time of its last command, its size and its zxid."""
    yield f"last command   {age(tree.time_ms)}"
    yield f"resulting tree {len(tree.nodes)} znodes, {len(tree.sessions)} sessions, zxid {tree.zxid:#x}"


def print_lines(lines: Iterable[str]) -> None:
    """Print lines, sanitizing unprintable characters, because the lines may quote damaged files."""
    for line in lines:
        click.echo(printable(line))


def age(time_ms: int) -> str:
    """Format a Unix time as a UTC timestamp followed by its age, or as "unknown" if it is 0."""
    if not time_ms:
        return "unknown"
    time_s = time_ms / MS_PER_S
    hours, seconds = divmod(max(0, round(time.time() - time_s)), 3600)
    ago = f"{hours} h {seconds // 60} min {seconds % 60} s"
    return f"{datetime.fromtimestamp(time_s, UTC).isoformat(sep=' ', timespec='seconds')}, {ago} ago"


def _copy(source: FileSet, target: str, verb: str) -> UsableData:
    files, log_path = Files(), os.path.join(target, "log")
    with byte_progress(verb, sum(map(os.path.getsize, source.files.values()))) as advance:
        for name, path in source.files.items():
            files.copy(path, os.path.join(target, name), advance)
    files.sync_directory(log_path)
    faults = [source.doubt] if source.doubt else []
    if (meta := meta_if_intact(source.home)) is None:
        faults.append(f"{source.home}/meta is missing or damaged")
    position, damage = _usable_checkpoint(target)
    if damage:
        faults.append(_with_source_paths(damage, source, target))
    log, known_index = Recovery(log_path, *position), source.last_index
    try:
        if log.empty and meta and meta.initialised:
            raise LogDamaged("its log is missing; if it had a log.dir, name that with --log-dir")
        log.read()
    except LogDamaged as error:
        if not source.doubt or not position[0]:
            faults.append(_with_source_paths(str(error), source, target))
    if faults or source.is_set_aside:  # up to version 0.6, a second repair mixed its segments with those of the first
        known_index = max(known_index, cut_log(log_path, *position))
        log = Recovery(log_path, *position)
        log.read()
    return UsableData(source, faults, log.last_index, known_index)


def _usable_checkpoint(target: str) -> tuple[tuple[int, int], str]:
    """Return the (index, term) of the checkpoint in `target`, and any error. An unusable one is deleted: (0, 0)."""
    state_path = os.path.join(target, "state")
    try:
        probe(state_path)
        try:
            return _verified_position(state_path), ""
        except CheckpointDamaged as error:
            drop_history(state_path)
            return _verified_position(state_path), f"{error}; the znodes are whole, and their history is dropped"
    except CheckpointDamaged as error:  # the log may still begin with the first write
        _empty(target, "state")
        return (0, 0), str(error)


def _verified_position(state_path: str) -> tuple[int, int]:
    with closing(Checkpoint(state_path)) as store:
        store.source().close()  # opening the source verifies the checkpoint
        return store.index, store.term


def _with_source_paths(text: str, source: FileSet, target: str) -> str:
    """Rewrite an error message about the copy in `target` so that it names the original files."""
    for part, folder in {os.path.dirname(name): os.path.dirname(path) for name, path in source.files.items()}.items():
        text = text.replace(os.path.join(target, part), folder)
    return text


def _empty(target: str, *parts: str) -> None:
    for name in paths_in(target, parts):
        os.unlink(os.path.join(target, name))
