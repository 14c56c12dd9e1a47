"""Guarded transactions. Each creates one znode, so the server shows whether it was applied."""

from itertools import count

import pytest

from tests.contract.locks.libraries.base import LONG_S, Lost
from tests.contract.locks.replies import each_reply
from tests.contract.locks.scripts.locks import Contest, cancel_as_an_operator
from tests.contract.locks.shared_servers import ACL, READ_ONLY, SHORT_S, refused
from tests.recipes.proxy import Proxy
from tests.support.waiting import InThread, wait_until
from znoded.recipes import Standing


class Writer(Contest):
    """A holder that writes below `parent`."""

    def __init__(self, case, **options):
        self.parent, self._numbers = f"{case.path}-data", count()
        case.ask("ensure_path", self.parent)
        super().__init__(case, **options)

    def begin(self):
        self.target = f"{self.parent}/{next(self._numbers)}"
        self.commit = InThread(lambda: self.holder.commit(self.target))
        return self.commit

    def is_applied(self):
        self.ask("sync", self.parent)
        return bool(self.ask("exists", self.target))

    def check_outcome(self):
        """A commit may end with an unknown outcome. It never reports a loss, nor a conflict with its own first try."""
        wait_until(lambda: self.commit.is_done, "the commit ends")
        try:
            self.commit.result()
        except Exception as error:
            failure = error
        else:
            assert self.is_applied()
            return
        assert not isinstance(failure, Lost | AssertionError), failure
        assert "exists" not in repr(failure).lower(), failure

    def check_writes(self):
        self.wait_for(Standing.SAFE)
        wait_until(lambda: self.begin().result() is None, "a commit succeeds", ignoring=Exception)
        assert self.is_applied()

    def check_fenced_off(self):
        with pytest.raises(Lost):
            self.begin().result()
        assert not self.is_applied()


def a_commit_tells_the_truth_and_the_next_works(case):
    writer = Writer(case, grace_s=LONG_S)
    yield
    writer.begin()
    yield
    writer.check_outcome()
    writer.check_writes()


def a_commit_tells_the_truth_whichever_reply_is_lost(case):
    writer = Writer(case)
    for loss in each_reply(case):
        with loss:
            writer.begin()
            writer.check_outcome()
        writer.check_writes()


def a_commit_does_not_wait_beyond_the_loss(case, is_cut_off):
    """If its outcome is unknown, it may still be applied, but only before the next holder begins."""
    writer = Writer(case, timeout_s=SHORT_S)
    yield
    if is_cut_off:
        case.network(Proxy.cut)
    error = refused(writer.begin().result)
    case.network(Proxy.mend)
    yield
    with writer.new_rival():
        was_applied = writer.is_applied()
    writer.check_empty()
    assert writer.is_applied() == was_applied
    assert not (was_applied and isinstance(error, Lost))


def a_cancelled_holder_cannot_write(case, target):
    writer = Writer(case, timeout_s=SHORT_S)
    writer.check_writes()
    cancel_as_an_operator(writer, target)
    writer.wait_for(Standing.LOST)
    with writer.new_rival():
        writer.check_fenced_off()


def a_refused_commit_is_no_loss(case):
    writer = Writer(case)
    with case.acl(READ_ONLY, writer.parent):
        assert not isinstance(refused(writer.begin().result, ACL), Lost)
    assert not writer.is_applied()
    writer.check_writes()


def a_holder_cannot_write_to_an_emptied_server(case):
    writer = Writer(case, timeout_s=SHORT_S)
    yield
    case.ask("ensure_path", writer.parent)
    writer.wait_for(Standing.LOST)
    writer.holder.accept_lost_data()
    with writer.new_rival():
        writer.check_fenced_off()


def a_released_lease_cannot_write(case):
    writer = Writer(case)
    for _ in range(5):
        writer.check_writes()
        writer.holder.release().result()
        writer.check_fenced_off()
        writer.holder.acquire().result()
