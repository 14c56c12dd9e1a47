"""The servers on which cases meet a fault side by side, and each case's view of them."""

import re
import time
from contextlib import ExitStack, contextmanager
from itertools import count

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.security import OPEN_ACL_UNSAFE, make_acl, make_digest_acl

from tests.contract.locks.libraries.base import Options
from tests.contract.locks.libraries.recipes import RECONNECT, OnClient
from tests.recipes.proxy import Proxy
from tests.support.waiting import WAIT_TIMEOUT_S, wait_until
from znoded.testing import Cluster, Server

#: The session timeout that cases wait for. It is that of a recipe made from "HOST:PORT".
SHORT_S = 10
#: The timeout of a call that cannot succeed.
DEADLINE_S = 2
READ_ONLY = [make_acl("world", "anyone", read=True, admin=True)]
OPERATOR_ONLY = [make_digest_acl("operator", "secret", all=True)]
#: What an error says of each cause.
LOGIN, ACL, CHROOT = "auth|login|SASL", "no_?auth|ACL", "chroot"
#: Its parent is missing too, so no recipe creates it.
MISSING_CHROOT = "/missing/chroot"


class SharedServers:
    """One server or a cluster of three, and an operator's `client`, whose session outlasts the test."""

    def __init__(self, stack, directory, members, min_timeout_s):
        self.stack, self.directory, self.numbers = stack, directory, count()
        config = {"limits": {"session_timeout_min_ms": 1000 * min_timeout_s}}
        self.servers = stack.enter_context(Cluster(members, config) if members > 1 else Server(config))
        self.members = list(self.servers) if members > 1 else [self.servers]
        self.leader = self.servers.leader() if members > 1 else self.servers
        login = [("digest", "operator:secret")]
        self.client = KazooClient(self.servers.hosts, timeout=600, auth_data=login, connection_retry=RECONNECT)
        self.client.start(WAIT_TIMEOUT_S)
        stack.callback(self.client.close)
        stack.callback(self.client.stop)

    def ask(self, method, *arguments, **options):
        """Call a method of the operator's client until it succeeds."""
        call = getattr(self.client, method)
        return wait_until(lambda: [call(*arguments, **options)], f"{method}{arguments}", ignoring=KazooException)[0]


class Case:
    """One recipe of one library, on a path of its own. It reaches the members through relays of its own."""

    def __init__(self, shared, make_library, uses_api, recipe):
        self.shared, self.ask, self.recipe, self._make_library = shared, shared.ask, recipe, make_library
        self.stack = ExitStack()
        self.relays = [
            shared.stack.enter_context(Proxy(each.api_port if uses_api else each.port)) for each in shared.members
        ]
        self.path = f"/case-{next(shared.numbers)}"
        self.cache_file = shared.directory / f"{self.path[1:]}.json"
        self.ask("ensure_path", self.path)

    def open(self, chroot="", **options):
        """Return a new client, which is the case's `library` from now on."""
        hosts = ",".join(each.address for each in self.relays) + chroot
        self.library = self._make_library(Options(hosts, self.path, self.recipe, self.cache_file, **options))
        self.stack.callback(self.library.close)
        return self.library

    def open_peer(self):
        """Return the Kazoo recipes on the operator's client, which no fault of the relays and no ACL meets."""
        peer = OnClient(self.shared.client, Options(self.shared.servers.hosts, self.path, self.recipe, self.cache_file))
        self.stack.callback(peer.close)
        return peer

    @contextmanager
    def at_the_leader(self):
        """Keep new connections from the other members, so that a fault of the leader meets this case."""
        for relay, member in zip(self.relays, self.shared.members, strict=True):
            if member is not self.shared.leader:
                relay.cut()
        yield
        self.network(Proxy.mend)

    def network(self, change, *arguments):
        for relay in self.relays:
            change(relay, *arguments)

    @contextmanager
    def silence(self):
        """Let nothing through during the block, and then until a short session has expired."""
        self.network(Proxy.stall)
        yield
        time.sleep(1.5 * SHORT_S)
        self.network(Proxy.mend)

    @contextmanager
    def acl(self, acl, path=None):
        """Give the case's path, or another that may be deleted meanwhile, this ACL during the block."""
        self.ask("set_acls", path or self.path, acl)
        yield
        if self.ask("exists", path or self.path):
            self.ask("set_acls", path or self.path, OPEN_ACL_UNSAFE)

    def children(self):
        self.ask("sync", self.path)
        return self.ask("get_children", self.path)

    def close(self):
        self.network(Proxy.mend)
        self.stack.close()


def causes(error):
    """Return the text of an error and of its causes."""
    return f"{error!r} {error} {causes(error.__cause__)}" if error else ""


def names(error, cause):
    return bool(re.search(cause, causes(error), re.IGNORECASE))


def refused(call, cause=""):
    """Check that a call ends by itself with an error that names `cause`, and return that error."""
    with pytest.raises(Exception) as raised:  # noqa: PT011
        call()
    assert not isinstance(raised.value, AssertionError), raised.value
    assert names(raised.value, cause), f"the error does not name {cause}: {causes(raised.value)}"
    return raised.value
