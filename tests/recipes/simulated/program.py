"""A simulated client process: its threads, its network and the faults of both."""

import traceback
from contextlib import contextmanager
from functools import cached_property, partial
from typing import NamedTuple

from kazoo.client import KazooClient
from kazoo.handlers.threading import SequentialThreadingHandler
from kazoo.handlers.utils import AsyncResult

from tests.methods.simulation.world import Process
from tests.recipes.simulated.sockets import Socket, WakeUpSocket
from tests.recipes.simulated.threads import Event, Lock, Queue, Signal, Thread

#: All hosts lead to the one server, and each can fail alone.
ADDRESSES = {host: f"127.0.0.{number}" for number, host in enumerate("abcd", 1)}
HOSTS = {address: host for host, address in ADDRESSES.items()}
TIMEOUT_S = 12.0
#: Of a started client: the connection, the completions and the watches.
KAZOO_THREADS = 3


class Dial(NamedTuple):
    """An attempt to open a connection."""

    at_s: float
    host: str
    timeout_s: float
    options: dict


class Program(Process):
    """The faults take a string of hosts, such as "ab", and by default affect all."""

    def __init__(self, scheduler, server, name):
        super().__init__(scheduler.world, name, 1.0, 0.0, lambda: None)
        self.scheduler, self.server = scheduler, server
        self.latency_s = 0.001
        #: The least time between two replies, and the most that one `recv` returns.
        self.reply_gap_s, self.segment_bytes = 0.0, 1 << 20
        self.repeats_events = False
        #: By op, the error that a request gets instead of being carried out.
        self.refusals = {}
        #: New connections are granted at most this, as by a member with another configuration.
        self.max_timeout_ms = None
        self.can_start_threads = True
        #: Called with the socket and the op, before the frame travels.
        self.on_request = self.on_reply = _ignore
        #: All that it has opened and sent. A greeting is a host with a four-letter word or "session".
        self.sockets, self.wake_up_sockets, self.dials, self.greetings, self.requests = [], [], [], [], []
        self.last_request = b""
        self._faults = {}

    @cached_property
    def client(self):
        return self.connect()

    def new_client(self, hosts="a", timeout=TIMEOUT_S, **options):
        """Return a KazooClient that is not started."""
        options = {"randomize_hosts": False, **options}
        return KazooClient(hosts, timeout, handler=Handler(self), **options)

    def connect(self, *arguments, **options):
        client = self.new_client(*arguments, **options)
        client.start()
        return client

    def spawn(self, call, *arguments, **options):
        """Start a thread of the application."""
        return Thread(self.scheduler, self, partial(call, *arguments, **options))

    def fail(self, error):
        """Fail the run with the exception that has ended a thread."""
        self.world.fault = self.world.fault or "".join(traceback.format_exception(error))

    @property
    def threads(self):
        return [each for each in self.scheduler.threads.values() if each.process is self]

    @property
    def open_sockets(self):
        """Without those that Kazoo leaves to the garbage collector when its `isro` fails."""
        sockets = [each for each in self.sockets if each.greeting != b"isro"]
        return [each for each in (*sockets, *self.wake_up_sockets) if not each.is_closed]

    # ---- faults

    def disconnect(self):
        """Break all connections. New ones work."""
        self.cut()
        self.mend()

    def cut(self, hosts=ADDRESSES):
        """Break the connections, and refuse new ones."""
        for socket in self._set_fault(hosts, "cut"):
            socket.reset()

    def stall(self, hosts=ADDRESSES, accepts=True):
        """Hold back all traffic. New connections are accepted and stall too, or time out."""
        for socket in self._set_fault(hosts, "stalled" if accepts else "unreachable"):
            socket.up.is_held = socket.down.is_held = True

    def hang_up_on_new_connections(self, hosts=ADDRESSES):
        """Close new connections without a word, as a server at its limit does."""
        self._set_fault(hosts, "full")

    def mend(self, hosts=ADDRESSES):
        for socket in self._set_fault(hosts, None):
            socket.up.release()
            socket.down.release()

    @contextmanager
    def starving(self, threads):
        """Give these threads no CPU during the block."""
        gate = Process(self.world, self.name, 1.0, 0.0, lambda: None)
        gate.is_paused = True
        for each in threads:
            each.gate = gate
        yield
        gate.resume()

    def run_to_request(self, op):
        """Run until such a request is sent. It does not reach the server before `mend`."""
        self._run_to("on_request", "up", op)

    def run_to_reply(self, op):
        """Run until the server has answered such a request. The reply does not arrive before `mend`."""
        self._run_to("on_reply", "down", op)

    def _run_to(self, hook, direction, wanted):
        seen = []
        setattr(self, hook, lambda socket, op: op == wanted and seen.append(socket))
        self.mend()
        self.scheduler.until(lambda: seen)
        setattr(self, hook, _ignore)
        getattr(seen[0], direction).is_held = True

    def _set_fault(self, hosts, fault):
        self._faults |= dict.fromkeys(hosts, fault)
        return [each for each in self.sockets if each.host in hosts and not each.up.is_broken]

    def dial(self, address, timeout=60.0, **options):
        """A read-only client's search for a writable server gives a host name, and no options."""
        host = HOSTS.get(address[0], address[0])
        self.dials.append(Dial(self.world.now_s, host, timeout, options))
        fault = self._faults.get(host)
        self.scheduler.sleep(timeout if fault == "unreachable" else self.latency_s)
        if fault == "unreachable":
            raise TimeoutError
        fault = self._faults.get(host)
        if fault == "cut":
            raise ConnectionRefusedError
        socket = Socket(self, host, address, timeout, options["hostname"] if options.get("use_ssl") else None)
        socket.up.is_held = socket.down.is_held = fault is not None
        if fault == "full":
            socket.reset()
        self.sockets.append(socket)
        return socket


def _ignore(_socket, _op): ...


class Handler(SequentialThreadingHandler):
    """Kazoo's threading handler, on a program's threads and sockets."""

    def __init__(self, program):
        self._program, self._scheduler = program, program.scheduler
        self.sleep_func = self._scheduler.sleep
        self.queue_impl = partial(Queue, self._scheduler)
        self.event_object = partial(Event, self._scheduler)
        self.lock_object = partial(Lock, self._scheduler)
        self.create_connection = program.dial
        super().__init__()
        self._state_change = self.lock_object()

    def async_result(self):
        return AsyncResult(self, partial(Signal, self._scheduler), self.timeout_exception)

    def spawn(self, call, *arguments):
        if not self._program.can_start_threads:
            raise RuntimeError("can't start new thread")
        return Thread(self._scheduler, self._program, partial(call, *arguments), self._program.fail)

    def create_socket_pair(self):
        self._program.wake_up_sockets.append(socket := WakeUpSocket(self._scheduler))
        return socket, socket

    def select(self, readers, writers, _errors, timeout_s):
        if not writers and not any(each.is_readable for each in readers):
            self._scheduler.block(readers, timeout_s)
        return [each for each in readers if each.is_readable], writers, []
