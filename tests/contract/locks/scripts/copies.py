"""Cached configuration and discovery. Both follow the children of a path, which are valid instances."""

import json
from itertools import count

from tests.contract.locks.libraries.base import ADDRESS, CONFIG
from tests.contract.locks.replies import each_reply, traffic
from tests.contract.locks.shared_servers import (
    ACL,
    CHROOT,
    DEADLINE_S,
    LOGIN,
    MISSING_CHROOT,
    OPERATOR_ONLY,
    SHORT_S,
    names,
    refused,
)
from tests.support.waiting import WAIT_TIMEOUT_S, wait_until


class Copy:
    """A started copy. `ports` has what the operator wrote: a number for each child."""

    def __init__(self, case, children=("a", "b"), padding=0, chroot="", **options):
        self.case, self.root, self.ports = case, chroot + case.path, {}
        self._numbers, self._padding = count(1), padding
        self.write(*children)
        with case.at_the_leader():
            self.library = case.open(chroot, **options)
            self.start()
        self.check_current()

    def start(self, timeout_s=WAIT_TIMEOUT_S / 2):
        self.started = self.library.follow(timeout_s)

    def write(self, *children):
        """Give these children new numbers."""
        for name in children:
            port, path = next(self._numbers), f"{self.root}/{name}"
            data = json.dumps({"id": name, "address": ADDRESS, "port": port, "payload": "x" * self._padding}).encode()
            if name in self.ports:
                self.case.ask("set", path, data)
            else:
                self.case.ask("create", path, data, makepath=True)
            self.ports[name] = port

    def seen(self):
        value = self.started.value
        if self.case.recipe == CONFIG:
            return {name: json.loads(data)["port"] for name, data in value.items()}
        return {each.id: each.port for each in value}

    def check_current(self):
        wait_until(
            lambda: self.started.is_current and self.seen() == self.ports and self.started.error is None,
            lambda: f"{self.seen()} becomes {self.ports} and current; the error is {self.started.error!r}",
        )

    def check_kept(self, cause=""):
        """Check that the copy reports why it is not current, and has the last good value."""
        wait_until(
            lambda: self.started.error and names(self.started.error, cause) and not self.started.is_current,
            lambda: f"the error names {cause!r}, not {self.started.error!r}",
        )
        assert self.seen() == self.ports

    def check_start(self, cause=""):
        """Check that a start takes the saved value and leaves the file alone, or raises if there is none."""
        saved = self.case.cache_file.read_bytes()
        self.library.stop(self.started)
        self.start(DEADLINE_S)
        self.check_kept(cause)
        self.library.stop(self.started)
        assert self.case.cache_file.read_bytes() == saved
        self.case.cache_file.unlink()
        refused(lambda: self.start(SHORT_S if cause else DEADLINE_S), cause)


def a_copy_goes_on(case):
    copy = Copy(case)
    yield
    assert copy.seen() == copy.ports
    yield
    copy.write("a", "c")
    copy.check_current()


def a_copy_reports_an_outage_and_keeps_its_value(case):
    copy = Copy(case)
    yield
    copy.check_kept()
    yield
    copy.write("a", "c")
    copy.check_current()


def a_start_in_an_outage_takes_the_saved_value_or_raises(case):
    copy = Copy(case)
    yield
    copy.check_start()


def a_copy_outlives_its_session(case):
    copy = Copy(case, timeout_s=SHORT_S)
    with case.silence():
        copy.write("a", "c")
    copy.check_current()
    copy.write("b")
    copy.check_current()


def a_start_survives_the_loss_of_each_reply(case):
    copy = Copy(case)
    for loss in each_reply(case):
        copy.library.stop(copy.started)
        case.cache_file.unlink()
        with loss:
            copy.start()
        assert copy.seen() == copy.ports
        copy.write("a")
        copy.check_current()


def a_change_survives_the_loss_of_each_reply(case):
    copy = Copy(case)
    for number, loss in enumerate(each_reply(case)):
        with loss:
            copy.write(f"new-{number}")
            copy.check_current()


def a_refused_login_replaces_no_value(case):
    copy = Copy(case)
    yield
    copy.check_kept(LOGIN)
    copy.check_start(LOGIN)


def an_acl_replaces_no_value(case):
    copy = Copy(case)
    copy.library.stop(copy.started)
    with case.acl(OPERATOR_ONLY):
        copy.check_start(ACL)
    copy.start()
    copy.check_current()


def a_copy_notices_a_change_that_an_acl_hid(case, changes_again):
    copy = Copy(case)
    with case.acl(OPERATOR_ONLY), case.acl(OPERATOR_ONLY, f"{case.path}/a"):
        copy.write("a", "c")
    if changes_again:
        copy.write("a", "d")
    copy.check_current()


def a_missing_chroot_replaces_no_value(case):
    top = f"{case.path}-top"
    copy = Copy(case, chroot=top + MISSING_CHROOT)
    copy.library.stop(copy.started)
    case.ask("delete", top, recursive=True)
    copy.check_start(CHROOT)


def a_copy_follows_an_emptied_server(case):
    """A configuration without its root is an error. A service without its znode has no instances."""
    copy = Copy(case)
    yield
    copy.library.accept_lost_data()
    if case.recipe == CONFIG:
        copy.check_kept("does not exist")
    copy.ports = {}
    copy.write("c")
    copy.check_current()


def quick_changes_cost_what_changed(case):
    """Five bursts of changes cost less than two reads of everything, one of which may be a verification."""
    children, padding = [f"child-{number}" for number in range(50)], 20_000
    copy = Copy(case, children, padding)
    with traffic(case) as sizes:
        for first in range(5):
            copy.write(*children[2 * first : 2 * first + 2], f"new-{first}")
            copy.check_current()
    assert sum(sizes) < 2 * len(children) * padding
