"""Faults in which the server refuses requests for a while: of ACLs, quotas, missing parents and read-only mode."""

import math
from contextlib import contextmanager, suppress

from kazoo.exceptions import (
    ConnectionLoss,
    NoAuthError,
    NodeExistsError,
    NoNodeError,
    NotReadOnlyCallError,
    QuotaExceededError,
    SessionExpiredError,
    SessionMovedError,
)
from kazoo.security import ACL, ANYONE_ID_UNSAFE, OPEN_ACL_UNSAFE, Permissions

from tests.recipes.simulated.threads import Thread

UNANSWERED = (ConnectionLoss, SessionExpiredError, SessionMovedError)


class Obstacles:
    """Puts one obstacle at a time in the way of the lock at one of its `paths`."""

    def __init__(self, testbed, operator, path):
        self._testbed, self._operator, self._path = testbed, operator, path
        self.paths = [path]
        self._chance, self._server = testbed.world.chance, testbed.server
        self._thread = None
        self._is_reaping = False
        #: By the error that an obstacle causes, when it was last in place.
        self._ended_s = {}

    @property
    def is_clear(self):
        return self._thread is None or self._thread.is_done

    def explains(self, error, since_s):
        """Whether an obstacle that causes this error was in place at some time after `since_s`."""
        return any(isinstance(error, kind) and since_s <= ended_s for kind, ended_s in self._ended_s.items())

    def put(self, lasts_s):
        obstacle, error = self._chance.choice(
            (
                (self._denied, NoAuthError),
                (self._denied, NoAuthError),
                (self._over_quota, QuotaExceededError),
                (self._reaped, ()),  # an acquire outlasts it
                (self._read_only, NotReadOnlyCallError),
            )
        )

        def run():
            self._testbed.world.note(f"obstacle {obstacle.__name__}, {lasts_s:.3f} s")
            self._ended_s[error] = math.inf
            with obstacle():
                self._testbed.sleep(lasts_s)
            self._ended_s[error] = self._testbed.now_s

        if self.is_clear:
            if len(self.paths) > 1:
                self._path = self._chance.choice(self.paths)
            self._thread = Thread(self._testbed.scheduler, self._testbed.app, run, self._testbed.app.fail)

    def on_commit(self):
        server = self._server
        if self._is_reaping and self._path.encode() in server.tree.nodes and not server.children(self._path):
            self._operator.delete_async(self._path)

    def insist(self, request, *arguments, **options):
        """Send an operator's request until it is answered."""
        while True:
            with suppress(*UNANSWERED):
                with suppress(NoNodeError, NodeExistsError):
                    request(*arguments, **options)
                return
            self._testbed.sleep(0.1)

    @contextmanager
    def _denied(self):
        """Deny one right on the lock's znode, its parent or its lock-delay.

        Contenders are exempt: the server sends no event for a znode that became unreadable after a watch was set.
        """
        path = self._path
        target = self._chance.choice((path, path, path.rpartition("/")[0], f"/zookeeper/lock_delay{path}"))
        right = self._chance.choice((Permissions.CREATE, Permissions.READ, Permissions.DELETE))
        self._testbed.world.note(f"obstacle: right {right} is denied on {target}")
        self.insist(self._operator.set_acls, target, [ACL(Permissions.ALL & ~right, ANYONE_ID_UNSAFE)])
        yield
        self.insist(self._operator.set_acls, target, OPEN_ACL_UNSAFE)

    @contextmanager
    def _over_quota(self):
        limits = f"/zookeeper/quota/{self._path.split('/')[1]}/zookeeper_limits"
        self.insist(self._operator.create, limits, b"countHardLimit=%d" % self._chance.randint(1, 7), makepath=True)
        self.insist(self._operator.create, limits.replace("_limits", "_stats"))
        yield
        self.insist(self._operator.delete, limits)

    @contextmanager
    def _reaped(self):
        """Delete the lock's znode whenever it is empty."""
        self._is_reaping = True
        yield
        self._is_reaping = False

    @contextmanager
    def _read_only(self):
        self._server.set_read_only(True)
        yield
        self._server.set_read_only(False)
