"""Brings znodes to a desired state, for `apply`, `cp`, `mv` and `revert`. Also works against ZooKeeper."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Mapping
from contextlib import nullcontext
from functools import partial

import click
from kazoo.handlers.threading import KazooTimeoutError

from znoded.cli.output import stacked, warn
from znoded.cli.subtree.kinds import require_same_kinds, require_supported_kinds
from znoded.cli.subtree.plan import Difference, plan_writes, with_counters
from znoded.cli.subtree.plan_text import warn_of_stop
from znoded.cli.subtree.present import Present
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tree_reader import Znode
from znoded.cli.subtree.undo import Undo
from znoded.cli.subtree.writer import Writer
from znoded.cli.subtree.writes import MAX_SEQUENCE_STEPS, Action

ALLOW_REUSE = "--allow-sequence-reuse"
#: A decorator that adds the options `max_sequence_steps` and `allow_sequence_reuse`.
sequence_options = stacked(
    click.option(
        "--max-sequence-steps",
        metavar="N",
        type=click.IntRange(0),
        default=MAX_SEQUENCE_STEPS,
        show_default=True,
        help="Refuse if a sequence counter is farther behind. Each step is two writes.",
    ),
    click.option(ALLOW_REUSE, is_flag=True, help="Leave such a counter behind instead, so that its numbers repeat."),
)


def check_far_counters(far: Mapping[str, int], allows_reuse: bool) -> None:
    """Raise Refusal if sequence counters would stay behind, by the steps in `far`. With `allows_reuse`, name them."""
    for path, count in Counter(far).most_common():  # largest first: its suggested limit covers the rest
        advice = f"--max-sequence-steps {count} advances it, with two writes for each step"
        refuse_reuse(f"{path}: its sequence counter would be {count} behind", advice, allows_reuse)


def refuse_reuse(reason: str, advice: str, allows_reuse: bool) -> None:
    """Raise Refusal because sequence numbers could be given out again. With `allows_reuse`, only warn."""
    if not allows_reuse:
        raise Refusal(reason, f"{advice}; {ALLOW_REUSE} lets its numbers repeat")
    warn(f"{reason}, so its numbers may repeat")


def with_near_counters(difference: Difference, max_steps: int, allows_reuse: bool) -> Difference:
    """Add the sequence counters to raise. Raises Refusal for one beyond `max_steps`, unless `allows_reuse`."""
    difference, far = with_counters(difference, {}, max_steps)
    check_far_counters(far, allows_reuse)
    return difference


class Change:
    """Plans the writes for a `Difference` to suit the server's limit. Raises Refusal if one is denied or too large."""

    def __init__(
        self,
        present: Present,
        difference: Difference,
        root: str,
        above: Znode | None,
        *,
        is_dry_run: bool,
        in_steps: bool = False,
    ) -> None:
        """`in_steps` is for `revert`, which takes several transactions even if one would do."""
        live, rights = present.live, present.rights
        if (present.history or present.live.tells_kinds) and not difference.restores:
            require_same_kinds({path: each.kind for path, each in difference.then.items()}, difference.now)
        plan = partial(plan_writes, difference, rights, root, above)
        writer = Writer(live, plan())
        if writer.plan.temporary and not rights.own_entries():  # ZooKeeper before 3.7 has no whoAmI
            raise Refusal(f"{writer.plan.temporary[0]} needs a temporary ACL", "give --auth with any digest login")
        self.fits = not in_steps and writer.fits_one_multi()
        too_large = [] if self.fits else writer.too_large()
        split = {each.znode.path for each, _ in too_large if difference.restores and each.action is Action.CREATE}
        if split:  # but leave no znode empty because its value alone is too large
            split -= {each.znode.path for each, _ in Writer(live, plan(created_empty=split)).too_large()}
        if split or (difference.is_move and not self.fits):
            writer = Writer(live, plan(deletes_last=difference.is_move, created_empty=split))
        if too_large:
            writer.require_sizes()
        present.roles.require_for(writer.plan, is_dry_run=is_dry_run)
        require_supported_kinds(live, writer.plan)
        self.writer, self.plan = writer, writer.plan
        self.is_atomic = self.fits and all(each.action is not Action.SET_ACL for each in self.plan.writes)

    def write(self, label: str, undo: Undo | None, advice: str | None = None) -> None:
        """Send the writes. If they stop, print what was done, and `advice` unless the caller is to give its own."""
        sys.stdout.flush()
        with undo.around(self.writer) if undo else nullcontext():
            try:
                self.writer.run(label, in_one_multi=self.fits)
            except (click.ClickException, KeyboardInterrupt) as error:
                if self.fits and isinstance(error.__cause__, KazooTimeoutError):
                    warn("a tenant's rate can delay a large transaction; repeat the command with a longer --timeout")
                if self.writer.done or not advice:
                    warn_of_stop(self.plan, self.writer.done)
                if self.writer.done and advice:
                    warn(advice)
                raise
