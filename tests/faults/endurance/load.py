"""The load: the tree keeps its size, but every session, login, ACL, path and watch is new."""

import os
import threading
from collections import Counter
from contextlib import closing, contextmanager
from itertools import count
from uuid import uuid4

from kazoo.security import OPEN_ACL_UNSAFE, make_acl

from tests.faults.soak.bystander import Bystander
from tests.jute.factory import acl, i4, i8, multi, request, string, vector
from tests.support import codec
from tests.support.socket_client import Wire
from znoded.jute.ops import CreateFlags, Op, Perm

PARENT = b"/jobs"
#: The visitors of each port wait so long between visits.
PAUSE_S = 0.1
SESSION_TIMEOUT_MS = 2_000
TTL_MS = 500
LOCKS = 5
#: A process caches the identities after each of its last 4,096 logins. With several a visit, that cache fills early.
LOGINS = 4
#: One visitor in so many dies without closing its session.
DYING = 5
COMPLETE, REFUSED, CUT_OFF = OUTCOMES = ("complete", "refused", "cut off")


class Resident(Bystander):
    """A bystander that also watches, creates and deletes new paths. What it leaks is not freed by a session's end."""

    def _calls(self):
        return {**super()._calls(), "multi": self._create_and_delete}

    def _create_and_delete(self):
        name = uuid4().hex
        self._client.exists_async(path := f"/{name}", watch=lambda _event: None)
        transaction = self._client.transaction()
        transaction.create(path, acl=[*OPEN_ACL_UNSAFE, make_acl("digest", f"{name}:hash", read=True)])
        transaction.delete(path)
        return transaction.commit_async()


@contextmanager
def visiting(ports):
    """Sends one short session after another to each port. Gives a function for the number of visits, by outcome."""
    numbers, outcomes, is_done = count(), [], threading.Event()

    def run(port):
        while not is_done.wait(PAUSE_S):
            outcomes.append(_visit(port, next(numbers)))

    threads = [threading.Thread(target=run, args=(port,), daemon=True) for port in ports]
    for thread in threads:
        thread.start()
    try:
        yield lambda: Counter(outcomes[:])
    finally:
        is_done.set()
        for thread in threads:
            thread.join()


def _visit(port, number):
    """Sends all requests of a session at once, and returns the outcome."""
    steps = list(_steps(number))
    try:
        with closing(Wire(port)) as wire:
            wire.shake(SESSION_TIMEOUT_MS)
            xids = [codec.AUTH_XID if op == Op.AUTH else xid for xid, (op, _) in enumerate(steps, 1)]
            wire.send(b"".join(request(xid, *step) for xid, step in zip(xids, steps, strict=True)))
            errors = []
            while len(errors) < len(steps):
                if not (payload := wire.receive()):
                    return CUT_OFF
                if (reply := codec.reply_of(payload)).xid != codec.NOTIFICATION_XID:
                    errors.append(reply.error)
    except OSError:
        return CUT_OFF
    return COMPLETE if errors == [codec.NO_NODE * (op == Op.EXISTS) for op, _ in steps] else REFUSED


def _steps(number):
    """The operation and body of each request. Sweeps and the session's end remove all that they create."""

    def create(path, mode, user):
        return string(path) + string(os.urandom(50)) + vector(acl(Perm.ALL, b"digest", user + b":hash")) + i4(mode)

    job = b"%s/job-%d" % (PARENT, number)
    for login in range(LOGINS):
        yield Op.AUTH, codec.auth_body(b"digest", b"user-%d-%d:password" % (number, login))
    yield Op.ADD_WATCH, string(job) + i4(codec.PERSISTENT_RECURSIVE)
    # One multi, since a container that never had a child is not swept.
    container = Op.CREATE_CONTAINER, codec.create_body(job, b"", CreateFlags.CONTAINER)
    note = Op.CREATE_TTL, create(job + b"/note", CreateFlags.PERSISTENT_WITH_TTL, b"note-%d" % number) + i8(TTL_MS)
    yield Op.MULTI, multi(container, note, (Op.CREATE, codec.create_body(job + b"/owner", b"", CreateFlags.EPHEMERAL)))
    for lock in range(LOCKS):
        yield Op.EXISTS, codec.path_body(b"%s/never-%d" % (job, lock), watch=True)
        yield Op.ADD_WATCH, string(b"%s/%d" % (job, lock)) + i4(codec.PERSISTENT_RECURSIVE)
        yield Op.CREATE, create(job + b"/lock-", CreateFlags.EPHEMERAL_SEQUENTIAL, b"lock-%d-%d" % (number, lock))
    yield Op.GET_CHILDREN, codec.path_body(job, watch=True)
    if number % DYING:
        yield Op.CLOSE_SESSION, b""
