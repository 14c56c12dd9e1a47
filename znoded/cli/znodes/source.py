"""The input of `znoded apply`, and the rules for which znodes it may write and prune. No I/O."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from znoded.cli.subtree.dump_format import Dump, Entry
from znoded.cli.subtree.paths import is_within, parent_path, tree_order, with_ancestors
from znoded.cli.subtree.plan import State, without_subtrees
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.znodes.exclusions import Exclusions
from znoded.common.acls import has_no_other_readers
from znoded.tree.create import CONTAINER

#: The source's znodes by path, parents first. None means that the znode must exist, with any value.
Entries = dict[str, Entry | None]
MAX_SHOWN_GAPS = 5


class Source(NamedTuple):
    """The desired content of a subtree, read from a directory or a dump. All paths are target znode paths."""

    entries: Entries
    #: Path -> reason, for the subtrees where the source is incomplete.
    gaps: Mapping[str, str]
    #: The files and directories that git ignores. Their znodes are neither written nor pruned.
    ignored: Sequence[str] = ()
    #: For each file that has links, all of its names.
    aliases: Sequence[Collection[str]] = ()
    #: The dump that the entries are from.
    dump: Dump | None = None


class Scope(NamedTuple):
    """The znodes that one run of `znoded apply` writes, deletes or leaves alone."""

    #: The source's entries, plus the parents of znodes that must not be pruned.
    entries: Entries
    #: The existing znodes that may be written. Any that are missing from `entries` are deleted.
    now: State
    #: The znodes that stay in spite of --prune or --delete, each with the reason.
    left: dict[str, str]
    #: The znodes that --prune would also delete.
    extra: list[str]


def require_complete(source: Source, name: str, deleted: Collection[str]) -> None:
    """Raise Refusal if the source has a gap, other than in the subtrees that the user wants `deleted`."""
    gaps = [path for path in source.gaps if not any(is_within(path, top) for top in deleted)]
    if shown := sorted(gaps, key=lambda path: (path.count("/"), tree_order(path)))[:MAX_SHOWN_GAPS]:
        parts = ", ".join(f"{path} ({source.gaps[path]})" for path in shown)
        more = f" and {len(gaps) - len(shown)} more" if len(shown) < len(gaps) else ""
        advice = (
            "complete it, or leave a part out with --exclude; --assume-complete writes and prunes as if it were whole"
        )
        raise Refusal(f"{name} is incomplete: {parts}{more}", advice)


def is_empty(entries: Entries, root: str) -> bool:
    """Return whether there are only directories and git's own files, such as .gitkeep, below `root`."""
    return all(entry is None or path == root or "/.git" in entry.path for path, entry in entries.items())


def _without_used_containers(entries: Entries, before: State) -> Entries:
    """Leave out the missing containers that the server would remove again, such as a lock's parent after its holder."""
    kept, parents = Entries(), set[str]()
    for path, entry in reversed(entries.items()):
        is_used = entry and entry.kind == CONTAINER and entry.next_sequence and not entry.value
        if not is_used or path in parents or path in before:
            kept[path] = entry
            parents.add(parent_path(path))
    return dict(reversed(kept.items()))


def scope_of(source: Source, before: State, exclusions: Exclusions, deleted: Collection[str], *, prune: bool) -> Scope:
    """Decide which existing znodes (`before`) `apply` may change. `--exclude` beats `--delete`, which beats a file."""
    entries, staying = without_subtrees(source.entries, deleted), without_subtrees(before, deleted)
    entries = _without_used_containers(entries, before)
    excluded = {path for path in before if path not in entries and exclusions.covers_children(path)}
    spared = dict.fromkeys(source.ignored, "git ignores its file")
    ignored = staying.keys() - entries - without_subtrees(before, spared).keys()
    kept = before.keys() & with_ancestors(excluded | ignored)
    parents = kept.intersection(map(parent_path, before))
    entries |= {path: None for path in before if path in parents and path not in entries}
    candidates = {path: znode for path, znode in before.items() if path in entries or path not in kept}
    now = {path: znode for path, znode in candidates.items() if prune or path in entries or path not in staying}
    left = {path: reason for path, reason in spared.items() if prune and path in staying}
    for path in sorted(excluded - staying.keys()):
        if path in deleted or parent_path(path) not in excluded:
            left[path] = "--exclude keeps it"
    extra = [
        path for path, each in candidates.items() if path not in now and each.stat and not each.stat.ephemeral_owner
    ]
    return Scope(entries, now, left, extra)


def exposing_links(source: Source, before: State, wanted: State) -> Iterator[tuple[str, str]]:
    """Find symlinks and hard links in a source directory that would put one value into znodes with different ACLs.

    Yields pairs of znode paths (exposed, protected), where `exposed` has readers that `protected` does not have.
    """
    for names in source.aliases:
        znodes = [znode for path in sorted(names) if (znode := wanted.get(path) or before.get(path))]
        by_acl = {tuple(znode.acl): znode.path for znode in znodes}
        for znode in znodes:
            stricter = (path for acl, path in by_acl.items() if not has_no_other_readers(znode.acl, acl))
            if znode.path in wanted and (protected := next(stricter, None)):
                yield znode.path, protected
