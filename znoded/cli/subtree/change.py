"""Brings znodes to a desired state, for `apply`, `cp`, `mv` and `revert`. Also works against ZooKeeper."""

from __future__ import annotations

import sys
from contextlib import nullcontext
from functools import partial

import click
from kazoo.handlers.threading import KazooTimeoutError

from znoded.cli.output import warn
from znoded.cli.subtree.plan import Difference, Refusal, plan_writes, with_counters
from znoded.cli.subtree.plan_text import warn_of_stop
from znoded.cli.subtree.present import Present
from znoded.cli.subtree.tree_reader import Znode
from znoded.cli.subtree.undo import Undo
from znoded.cli.subtree.writer import Writer
from znoded.cli.subtree.writes import MAX_SEQUENCE_STEPS, Action

sequence_steps_option = partial(
    click.option,
    "--max-sequence-steps",
    metavar="N",
    type=click.IntRange(0),
    default=MAX_SEQUENCE_STEPS,
    show_default=True,
    help="Leave a sequence counter that is farther behind, with a warning. Each step is two writes.",
)


def with_near_counters(difference: Difference, max_steps: int) -> Difference:
    """Add the sequence counters to raise. A counter that needs more than `max_steps` is skipped with a warning."""
    difference, far = with_counters(difference, {}, max_steps)
    for path, count in far.items():
        warn(f"{path}: its sequence numbers will repeat; --max-sequence-steps {count} advances the counter")
    return difference


class Change:
    """Plans the writes for a `Difference` to suit the server's limit. Raises Refusal if one is denied or too large."""

    def __init__(
        self, present: Present, difference: Difference, root: str, above: Znode | None, *, in_steps: bool = False
    ) -> None:
        """`in_steps` is for `revert`: it is not atomic, so it writes what comes before a znode that is too large."""
        live, rights = present.live, present.rights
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
            too_large = writer.too_large()
        for write, size in too_large[:1]:
            limit = "the server's limits.frame_bytes or jute.maxbuffer"
            reason = f"{write.znode.path}: its request of {size} bytes is larger than {limit}"
            if not in_steps:
                raise Refusal(reason)
            warn(f"warning: {reason}, so the writes will stop there")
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
