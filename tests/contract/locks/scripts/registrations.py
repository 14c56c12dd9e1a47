"""The registration of a service's instance."""

from contextlib import suppress

from kazoo.exceptions import NoNodeError

from tests.contract.locks.libraries.base import ADDRESS, PORT
from tests.contract.locks.replies import each_reply
from tests.contract.locks.shared_servers import (
    ACL,
    CHROOT,
    DEADLINE_S,
    LOGIN,
    MISSING_CHROOT,
    OPERATOR_ONLY,
    READ_ONLY,
    SHORT_S,
    names,
    refused,
)
from tests.support.waiting import WAIT_TIMEOUT_S, InThread, wait_until
from znoded.library_core.instance_format import decode

START_S = WAIT_TIMEOUT_S / 2


class Instance:
    """A registered instance."""

    def __init__(self, case, **options):
        self.case, self.znode = case, f"{case.path}/{ADDRESS}:{PORT}"
        with case.at_the_leader():
            self.library = case.open(**options)
            self.start()
        self.first = self.check_listed()

    def start(self, timeout_s=START_S):
        self.started = self.library.register(timeout_s)

    def stat(self):
        self.case.ask("sync", "/")
        return self.case.ask("exists", self.znode)

    def check_listed(self):
        return wait_until(
            lambda: self.started.is_registered and self.started.error is None and self.stat(),
            lambda: f"it is listed; the error is {self.started.error!r}",
        )

    def check_unlisted(self, cause=""):
        wait_until(
            lambda: not self.started.is_registered and self.started.error and names(self.started.error, cause),
            lambda: f"the error names {cause!r}, not {self.started.error!r}",
        )

    def payloads(self):
        """Return the payload of the instance in a list, which is empty unless it is in service."""
        with suppress(NoNodeError):
            stored = decode("", self.case.shared.client.retry(self.case.shared.client.get, self.znode)[0])
            return [stored.instance.payload] * stored.is_in_service
        return []

    def call(self, method, **options):
        self.library.finish(getattr(self.started, method)(**options))

    def check_leaves(self):
        self.library.stop(self.started)
        wait_until(lambda: not self.stat(), "it leaves")


def an_instance_stays_listed(case):
    instance = Instance(case)
    yield
    yield
    assert instance.check_listed().czxid == instance.first.czxid
    instance.check_leaves()


def a_close_completes(case):
    instance = Instance(case)
    yield
    instance.library.stop(instance.started)
    yield
    wait_until(lambda: not instance.stat(), "it leaves")


def an_update_completes(case):
    instance = Instance(case)
    yield
    update = InThread(lambda: instance.call("update", payload="new"))
    yield
    update.result()
    wait_until(lambda: instance.payloads() == ["new"], "it has the new payload")
    assert instance.check_listed().czxid == instance.first.czxid


def a_drain_completes(case):
    instance = Instance(case)
    yield
    drain = InThread(lambda: instance.call("drain"))
    yield
    drain.result()
    wait_until(lambda: not instance.payloads() and instance.started.error is None, "it is drained")
    assert not instance.started.is_registered


def a_change_survives_the_loss_of_each_reply(case):
    instance = Instance(case)
    for number, loss in enumerate(each_reply(case)):
        with loss:
            instance.call("update", payload=number, metadata={})
            wait_until(lambda expected=[number]: instance.payloads() == expected, "it has the new payload")
            instance.call("drain")
        wait_until(lambda: not instance.payloads(), "it is drained")
        instance.check_leaves()
        instance.start()
        instance.check_listed()


def equal_entries_are_one_instance(case):
    workers = [Instance(case) for _ in range(3)]
    yield
    yield
    while workers:
        for worker in workers:
            worker.check_listed()
        last = workers.pop()
        last.library.stop(last.started)
    wait_until(lambda: not last.stat(), "it leaves")


def a_start_in_an_outage_returns_and_registers_later(case):
    instance = Instance(case)
    instance.check_leaves()
    yield
    instance.start(DEADLINE_S)
    instance.check_unlisted()
    yield
    instance.check_listed()


def an_instance_returns_after_an_operator_has_expired_it(case):
    instance = Instance(case, timeout_s=SHORT_S)
    case.shared.servers.expire_session(instance.first.ephemeralOwner)
    assert instance.check_listed().ephemeralOwner != instance.first.ephemeralOwner
    instance.check_leaves()


def an_instance_outlives_its_session(case):
    instance = Instance(case, timeout_s=SHORT_S)
    with case.silence():
        wait_until(lambda: not instance.stat(), "its session expires")
    instance.check_listed()
    instance.check_leaves()


def a_start_survives_the_loss_of_each_reply(case):
    instance = Instance(case)
    for loss in each_reply(case):
        instance.check_leaves()
        with suppress(NoNodeError):  # the server deletes an empty container too
            case.shared.client.retry(case.shared.client.delete, case.path)  # creating it takes further requests
        with loss:
            instance.start()
        instance.check_listed()
    instance.check_leaves()


def a_close_survives_the_loss_of_each_reply(case):
    instance = Instance(case)
    for loss in each_reply(case):
        with loss:
            instance.check_leaves()
        instance.start()
        instance.check_listed()


def a_registration_names_a_refused_login(case):
    instance = Instance(case)
    yield
    instance.check_unlisted(LOGIN)
    refused(lambda: case.open().register(START_S), LOGIN)


def a_start_names_an_acl(case):
    with case.acl(READ_ONLY):
        refused(lambda: case.open().register(START_S), ACL)
    assert not case.children()


def an_instance_returns_after_an_acl_hid_its_deletion(case):
    instance = Instance(case)
    with case.acl(OPERATOR_ONLY), case.acl(OPERATOR_ONLY, instance.znode):
        case.ask("delete", instance.znode)
    assert instance.check_listed().czxid > instance.first.czxid


def a_start_names_a_missing_chroot(case):
    refused(lambda: case.open(MISSING_CHROOT).register(START_S), CHROOT)


def an_instance_returns_to_an_emptied_server(case):
    instance = Instance(case)
    yield
    instance.library.accept_lost_data()
    instance.check_listed()
    instance.check_leaves()


def an_instance_follows_quick_deletions_and_restarts(case):
    instance = Instance(case)
    for _ in range(5):
        case.ask("delete", instance.znode)  # this waits until it is back
    for _ in range(5):
        instance.library.stop(instance.started)
        instance.start()
    instance.check_listed()
    instance.check_leaves()
