"""Checks that the tree's history records the true author of each change, across restarts, snapshots and failovers.

An author is the cause of a change, such as a client's request or a session's expiry, and the session behind it.
"""

from __future__ import annotations

from tests.methods.simulation.reference import Reference, Step
from tests.zab_raft.core.history import require
from znoded.common.feature_level import Level
from znoded.jute.ops import Op
from znoded.jute.primitives import LONG, Reader
from znoded.tree.commands import EXPIRY_SEQUENCE, TXN, Command
from znoded.tree.history.authors import Author, Cause, decode_author
from znoded.tree.history.endings import Reason, ending_in
from znoded.tree.tree import CLIENT_OPS, Tree
from znoded.tree.txn_records import TxnRequest


def check_authors(tree: Tree, reference: Reference) -> int:
    """Compare the authors in the tree's history with the applied commands, and return how many were checked.

    Skips changes below feature level 5, which have no author, and those that a restore made offline without a command.
    """
    count = 0
    last_below = max((zxid for zxid, step in reference.steps.items() if step.state.level < Level.HEALING), default=0)
    for block in tree.history.log.blocks_after(tree.history.oldest):
        for place, revision in enumerate(block.revisions):
            if (
                (step := reference.steps.get(revision)) is not None
                and step.command
                and step.state.level >= Level.HEALING
            ):
                author, (causes, session_id) = decode_author(block.author(place)), _expected(step)
                if author is None and step.op == Command.SET_MEMBERSHIP and revision < last_below:
                    continue  # an unused server has grown into a cluster, and stored its own change at level 4
                is_right = author is not None and author.cause in causes and author.session_id == session_id
                require(is_right, "state machine safety", f"the history says {author} for op {step.op} at {revision}")
                if step.op == Op.CLOSE_SESSION and step.state.level >= Level.SESSION_ENDINGS:
                    _check_ending(author, step)
                count += 1
    return count


def _check_ending(author: Author, step: Step) -> None:
    """The history has what the proposer of a session's end has said, and an expiry is never told as a close."""
    is_close = author.cause is Cause.CLOSE
    sent = ending_in(step.record if is_close else step.record[LONG.size :])
    expected = sent._replace(reason=Reason.CLOSED if is_close else sent.reason, identities=b"")
    is_right = author.ending == expected and author.timeout_ms and is_close == (expected.reason is Reason.CLOSED)
    require(is_right, "state machine safety", f"the history says {author} for a session that ended as {sent}")


def _expected(step: Step) -> tuple[set[Cause], int]:
    session_id, _, sequence, _, _ = step.result
    if step.op == Op.CLOSE_SESSION:
        return {Cause.EXPIRY if sequence == EXPIRY_SEQUENCE else Cause.CLOSE}, session_id
    if step.op == Op.DELETE_CONTAINER:
        return {Cause.TTL, Cause.CONTAINER, Cause.LOCK_DELAY}, 0
    if step.op == TXN:
        return {Cause.API}, TxnRequest.decode(Reader(step.record)).owner
    return ({Cause.CLIENT}, session_id) if step.op in CLIENT_OPS else ({Cause.SERVER}, 0)
