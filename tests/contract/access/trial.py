"""Makes one call in one world, on a new in-memory server, and surveys the tree before and after it."""

import random
import tempfile
import threading
from contextlib import ExitStack, contextmanager
from functools import wraps
from pathlib import Path
from typing import NamedTuple

import pytest
from kazoo.client import KazooClient

from tests.admin.harness import SUPER
from tests.cli.in_memory import MemoryServers, Session
from tests.cli.running import Znoded, connected
from tests.cli.scene import acl
from tests.contract.access.probing import Prober
from tests.contract.access.properties import Change, Source, Violation
from tests.contract.access.worlds import IDENTITIES, POLICIES, USERS, is_within

#: The recipes send from threads of their own, and an in-memory server has no lock.
SERVER_LOCK = threading.RLock()
#: An in-memory server has no directory to name in its answer to `conf`.
SETTINGS = {"admin.edit": True, "words.allow": ["srvr", "ruok"]}
#: The survey of each world before any call. It is reused if a new server's znodes are the same.
_first_surveys = {}


class Refused(Exception):
    """The product refused the call, with this message."""


class Outcome(NamedTuple):
    #: None if the call succeeded.
    refusal: str | None
    violations: list[Violation]


def plant(client, world):
    """Create the znodes and the policies of a world. `client` is the superuser's."""
    for path, text in world.znodes.items():
        if path == "/":
            client.set_acls(path, acl(text))
        else:
            client.create(path, f"value of {path}".encode(), acl(text))
    client.ensure_path(POLICIES)
    for path, policy in world.policies().items():
        client.create(path, policy.encode())


class Trial:
    """What a call works with. It raises Refused if the product refuses it.

    The tree is surveyed at the start and when the call returns. A call that first changes the tree for its own needs
    then calls `begin`. One whose znodes are gone when it returns calls `observe` while they exist.
    """

    def __init__(self, world, network, patch, stack):
        self.world, self.network, self.patch = world, network, patch
        #: Holds what is closed after the last survey.
        self.stack = stack
        self.directory, self.login = network.directory, IDENTITIES[world.caller].login
        self.server = network.start(**SETTINGS)
        self.superuser = self.kazoo(SUPER)
        plant(self.superuser, world)
        self._prober = Prober(self.server.api)
        self.source, self._before, self._after = Source(), _first_surveys.get(repr(world)), None
        self.begin()
        _first_surveys[repr(world)] = self._before

    def begin(self):
        """Judge only what happens from now on."""
        self._before = self._prober.survey(self._before)

    def observe(self):
        """Judge the tree as it is now, unless the call is refused later."""
        with SERVER_LOCK:
            self._after = self._prober.survey(self._before)

    def copies(self, root, to):
        """Say that the subtree `root`, as it was at `begin`, is the source of the znodes at `to`."""
        paths = {to + path.removeprefix(root): path for path in self._before.znodes if is_within(path, root)}
        self.source = Source(self._before, paths)

    def restores(self, *, is_undo=False):
        """Say that the whole tree, as it was at `begin`, is the source."""
        self.source = Source(self._before, {path: path for path in self._before.znodes}, is_undo)

    def caller_may(self, right, path):
        """Return whether the caller had this right at `begin`."""
        return self.world.caller not in USERS or right in self._before.rights[path][self.world.caller]

    def open_path(self):
        """Add an open znode beside the world's, for a lock that the call needs and that is not judged."""
        path = self.superuser.create("/lock")
        self.begin()
        return path

    def kazoo(self, login):
        return self.stack.enter_context(connected(self.server.address, auth_data=[("digest", login)] * bool(login)))

    def command(self, *arguments, chroot="", stdin=b""):
        """Run a command as the caller, and return what it printed."""
        login = ("--auth", f"digest:{self.login}") if self.login else ()
        options = ("--data-dir", self.server.data_dir) if self.world.caller == "operator" else login
        end = arguments.index("--") if "--" in arguments else len(arguments)
        done = Znoded(self.server.address + chroot)(*arguments[:end], *options, *arguments[end:], stdin=stdin)
        assert done.status in (0, 1), done
        if done.status:
            raise Refused(done.err.strip())
        return done

    def judge(self, call):
        refusal = None
        try:
            call(self)
        except Refused as error:
            refusal = str(error)
        if refusal is not None or self._after is None:
            self.observe()
        change = Change(self.world.caller, self._before, self._after, self.source, refusal is not None)
        return Outcome(refusal, change.violations())


def _locked(function):
    @wraps(function)
    def locked(*arguments, **options):
        with SERVER_LOCK:
            return function(*arguments, **options)

    return locked


@contextmanager
def _network():
    with tempfile.TemporaryDirectory() as directory, pytest.MonkeyPatch.context() as patch:
        network = MemoryServers(Path(directory))
        network.install(patch)
        for owner, name in (KazooClient, "_call"), (Session, "start"), (Session, "stop"), (MemoryServers, "dial"):
            patch.setattr(owner, name, _locked(getattr(owner, name)))
        yield network, patch


def run(call, world):
    """Return the outcome of `call(trial)` in `world`."""
    random.seed(0)
    with _network() as (network, patch), ExitStack() as stack:
        return Trial(world, network, patch, stack).judge(call)
