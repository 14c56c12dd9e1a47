"""Puts a server and programs into one simulated world, and gives Kazoo and the recipes its time and chance."""

import logging
import os
import random
import secrets
import socket
import sys
import threading
import time
from collections.abc import MutableSet
from contextlib import ExitStack, contextmanager
from functools import cache, partial
from types import SimpleNamespace

import kazoo.client
import kazoo.handlers.threading
import pytest
from kazoo.retry import KazooRetry
from twisted.logger import Logger

from tests.methods.simulation.world import World
from tests.recipes.simulated.program import ADDRESSES, Handler, Program
from tests.recipes.simulated.server import Server
from tests.recipes.simulated.threads import Mutex, Scheduler
from znoded import recipes
from znoded.member.status import ReplicaStatus

#: No clock starts at 0, and the one that counts the machine's sleep is ahead of the other.
START_S, SLEPT_S = 1000.0, 500.0
#: Longer than any exchange that waits for no timer.
SETTLE_S = 0.05


class Testbed:
    """`app` is the program in which the test itself runs."""

    __test__ = False

    def __init__(self, scheduler, records, keys):
        self.scheduler, self.world = scheduler, scheduler.world
        self.sleep, self.until = scheduler.sleep, scheduler.until
        #: What the recipes have logged, and Kazoo's errors. An error that a test leaves here fails it.
        self.records = records
        self.server = Server(self.world, **keys)
        self.children = self.server.children
        self.app = self.program("app")

    @property
    def now_s(self):
        return self.world.now_s

    def program(self, name="other"):
        return Program(self.scheduler, self.server, name)

    def settle(self):
        self.sleep(SETTLE_S)

    def start(self, call, *arguments, **options):
        """Run a call on a thread of `app` until it has ended or waits, and return the thread."""
        thread = self.app.spawn(call, *arguments, **options)
        self.settle()
        return thread

    @contextmanager
    def takes(self, seconds, margin_s=SETTLE_S):
        """Assert that the block takes this long in simulated time."""
        began_s = self.now_s
        yield
        assert abs(self.now_s - began_s - seconds) <= margin_s, f"it took {self.now_s - began_s} s, not {seconds}"

    def logged(self, level):
        """Remove and return the messages of one level."""
        messages = [each.getMessage() for each in self.records if each.levelname == level]
        self.records[:] = [each for each in self.records if each.levelname != level]
        return messages


@contextmanager
def simulated(seed=0, show=False, **keys):
    """Yield a Testbed. It fails on an exception in any thread of a library, and on a logged error."""
    world, records = World(seed, show), []
    world.now_s = START_S
    scheduler = Scheduler(world)

    def default_handler():
        return Handler(scheduler.current.process if scheduler.current else testbed.app)

    with pytest.MonkeyPatch.context() as patch, ExitStack() as undo:
        for owner, name, value in _replacements(scheduler):
            patch.setattr(owner, name, value, raising=False)
        patch.setattr(kazoo.client, "SequentialThreadingHandler", default_handler)
        for name, level in (("znoded.recipes", logging.INFO), ("kazoo", logging.ERROR)):
            logger = logging.getLogger(name)
            patch.setattr(logger, "handlers", [SimpleNamespace(level=level, handle=records.append)])
            patch.setattr(logger, "propagate", False)
            undo.callback(logger.setLevel, logger.level)
            logger.setLevel(level)
        undo.callback(random.setstate, random.getstate())
        random.seed(seed)
        undo.callback(scheduler.end)
        testbed = Testbed(scheduler, records, keys)
        yield testbed
        errors = [logging.Formatter().format(each) for each in records if each.levelno >= logging.ERROR]
        assert not errors, errors[0]
        assert not world.fault, world.fault


def _replacements(scheduler):
    world = scheduler.world

    def emit(_logger, _level, format=None, **named):
        if "log_failure" in named:
            world.fault = f"{format}: {named['log_failure'].getTraceback()}"

    retry_defaults = tuple(scheduler.sleep if callable(each) else each for each in KazooRetry.__init__.__defaults__)
    yield KazooRetry.__init__, "__defaults__", retry_defaults
    yield time, "time", world.wall_s
    yield time, "monotonic", world.monotonic_s
    yield time, "monotonic_ns", lambda: int(world.now_s * 1e9)
    yield time, "clock_gettime", lambda _clock: world.now_s + SLEPT_S
    yield time, "sleep", scheduler.sleep
    yield os, "urandom", world.chance.randbytes
    yield secrets, "token_bytes", world.chance.randbytes
    yield socket, "getaddrinfo", lambda host, port, *_: [(0, 0, 0, "", (ADDRESSES[host], port))]
    yield Logger, "emit", emit
    yield ReplicaStatus, "directories", ("state", "log")
    yield ReplicaStatus, "directory_bytes", lambda _status: (0, 0)
    yield kazoo.handlers.threading, "atexit", SimpleNamespace(register=id, unregister=id)
    yield kazoo.client, "set", OrderedSet
    with_mutex = SimpleNamespace(**{**vars(threading), "Lock": partial(Mutex, scheduler)})
    for module in _recipe_modules():
        yield module, "set", OrderedSet
        if hasattr(module, "threading"):
            yield module, "threading", with_mutex


@cache
def _recipe_modules():
    return [module for name, module in sys.modules.copy().items() if name.startswith(f"{recipes.__name__}.")]


class OrderedSet(MutableSet):
    """Replaces `set`, whose order of callbacks and events depends on their addresses in memory."""

    def __init__(self, items=()):
        self._items = dict.fromkeys(items)

    def __contains__(self, item):
        return item in self._items

    def __iter__(self):
        return iter(self._items)

    def __len__(self):
        return len(self._items)

    def add(self, item):
        self._items[item] = None

    def discard(self, item):
        self._items.pop(item, None)

    def copy(self):
        return OrderedSet(self)

    __copy__, union, difference = copy, MutableSet.__or__, MutableSet.__sub__
