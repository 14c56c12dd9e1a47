"""An election as seen by a client that does not campaign: `leader()` and `observe`."""

from tests.contract.locks.libraries.base import IDENTIFIER
from tests.contract.locks.replies import each_reply
from tests.contract.locks.shared_servers import ACL, CHROOT, LOGIN, MISSING_CHROOT, OPERATOR_ONLY, SHORT_S, refused
from tests.support.waiting import wait_until


class Observer:
    """A client that observes an election in which the operator's candidates succeed each other."""

    def __init__(self, case, **options):
        self.case = case
        self.elect()
        with case.at_the_leader():
            self.library = case.open(**options)
            self.call = self.library.observe()
            self.check_seen()

    def elect(self):
        """Replace the leader, without a moment in which there is none."""
        case = self.case
        case.ask("ensure_path", case.path)
        earlier = case.children()
        path = case.ask("create", f"{case.path}/other__lock__", b"other", ephemeral=True, sequence=True)
        for name in earlier:
            case.ask("delete", f"{case.path}/{name}")
        self.leader = ("other", case.ask("exists", path).czxid)

    def has_seen(self):
        return self.library.observed[-1:] == [self.leader]

    def check_seen(self):
        wait_until(lambda: self.has_seen() or self.call.is_done, lambda: f"{self.leader} in {self.library.observed}")
        if self.call.is_done:
            self.call.result()
        assert self.has_seen()

    def check_history(self):
        observed = self.library.observed
        assert None not in observed, "it has reported that nobody leads"
        assert observed == sorted(observed)
        assert self.library.leader() == self.leader


def an_observer_goes_on(case):
    observer = Observer(case)
    yield
    yield
    observer.elect()
    observer.check_seen()
    observer.check_history()


def an_observer_outlives_its_session(case):
    observer = Observer(case, timeout_s=SHORT_S)
    with case.silence():
        observer.elect()
    observer.check_seen()
    observer.check_history()


def an_observer_survives_the_loss_of_each_reply(case):
    observer = Observer(case)
    for loss in each_reply(case):
        with loss:
            observer.elect()
            observer.check_seen()
    observer.check_history()


def an_observer_notices_a_change_that_an_acl_hid(case):
    """It may also end with the refusal."""
    observer = Observer(case)
    with case.acl(OPERATOR_ONLY):
        observer.elect()
    observer.elect()
    wait_until(lambda: observer.has_seen() or observer.call.is_done, "it sees the new leader")
    if observer.call.is_done:
        refused(observer.call.result, ACL)
    assert None not in observer.library.observed


def an_observer_finds_the_leader_of_an_emptied_server(case):
    observer = Observer(case, timeout_s=SHORT_S)
    yield
    observer.library.accept_lost_data()
    observer.elect()
    observer.check_seen()


def an_observer_ends_at_the_last_of_quick_leaders(case):
    observer = Observer(case)
    for _ in range(20):
        observer.elect()
    observer.check_seen()
    observer.check_history()


def a_candidate_is_shown_with_its_epoch(case):
    library = case.open()
    assert library.leader() is None
    library.observe()
    library.contend()
    for _ in range(3):
        library.acquire().result()
        assert library.leader() == (IDENTIFIER, library.token)
        wait_until(lambda: library.observed[-1:] == [(IDENTIFIER, library.token)], "it observes itself")
        library.release().result()
        wait_until(lambda: library.observed[-1] is None, "it observes its resignation")


def a_refused_login_is_not_an_empty_election(case):
    yield
    refused(lambda: case.open().leader(), LOGIN)


def an_acl_is_not_an_empty_election(case):
    with case.acl(OPERATOR_ONLY):
        refused(case.open().leader, ACL)


def a_missing_chroot_is_not_an_empty_election(case):
    refused(case.open(MISSING_CHROOT).leader, CHROOT)
