"""Runs the real commands and Kazoo against real servers in this process, without sockets, disks or waiting.

Ask for the fixture `memory_server`, or `memory_network` for several servers or other settings. Then `Znoded`,
`connected` and `urlopen` reach those servers and no other address. A request is answered before its call returns.
"""

import io
import json
import socket
import struct
from concurrent.futures import Future
from dataclasses import dataclass
from functools import cached_property
from types import SimpleNamespace
from unittest.mock import Mock

from kazoo.client import KazooClient
from kazoo.exceptions import AuthFailedError, ConnectionDropped, SessionExpiredError, ZookeeperError
from kazoo.handlers.threading import KazooTimeoutError, SequentialThreadingHandler
from kazoo.protocol.connection import AUTH_XID, ConnectionHandler
from kazoo.protocol.states import KeeperState

from tests.admin.harness import Admin
from tests.api.harness import ApiHarness, HttpClient
from znoded.access.operator import OperatorAccess
from znoded.admin.listener.route import RunsOn
from znoded.cli.connection.bursts import Burst
from znoded.cli.connection.kazoo_handler import Handler
from znoded.daemon.admin_routes import front_end_handlers
from znoded.jute.ops import Op
from znoded.status.prometheus import MetricCollector
from znoded.status.server_status import ServerStatus

HOST = "127.0.0.1"
#: 2026-03-01T13:00:00Z
START_MS = 1_772_370_000_000
ALWAYS = 1 << 30
#: The requests that create, delete or set a value. A command sends a batch of one write without a multi.
WRITES = (Op.MULTI, Op.CREATE, Op.CREATE2, Op.CREATE_CONTAINER, Op.CREATE_TTL, Op.DELETE, Op.SET_DATA)
ZOOKEEPER_SRVR = b"Zookeeper version: 3.9.3\nMode: standalone\n"


class Clock:
    """Stands in for the module `time`, in the servers and the commands. Each write takes a millisecond."""

    now_ms = START_MS

    def time(self):
        return (self.now_ms + 0.5) / 1000

    monotonic = time

    def sleep(self, seconds):
        self.now_ms += round(seconds * 1000)


@dataclass
class Hook:
    """Acts on requests of some types or to one route: `times` times, after `skip` of those that contain a text."""

    kind: Op | tuple[Op, ...] | str
    action: object
    containing: str = ""
    skip: int = 0
    times: int = 1

    def is_due(self, kind, body):
        kinds = self.kind if isinstance(self.kind, tuple) else (self.kind,)
        if kind not in kinds or self.containing.encode() not in body:
            return False
        self.skip -= 1
        return -self.times <= self.skip < 0


def run_hooks(hooks, kind, body):
    for hook in [each for each in hooks if each.is_due(kind, body)]:
        if isinstance(error := hook.action(), BaseException):
            raise error


class Server:
    """A standalone server with the addresses of a `ServerProcess`. `keys` are settings by their dotted names."""

    #: Whether the admin listener accepts connections.
    has_admin = True
    #: Whether the client port introduces itself as ZooKeeper.
    is_zookeeper = False

    def __init__(self, network, number, keys):
        self.network, self.directory = network, network.directory / f"server-{number}"
        self.port, self.admin_port, self.cluster_id = 20_000 + number, 21_000 + number, f"{number:02x}" * 16
        self.address, self.admin_url = f"{HOST}:{self.port}", f"http://{HOST}:{self.admin_port}"
        self.api = ApiHarness(**{"data_dir": str(self.directory), **keys})
        self.api.replica.cluster_id = self.cluster_id
        self.api.member.words.server.admin_url = self.admin_url
        self.tree = self.api.member.tree
        #: The type or the route, and the bytes, of each request of a command.
        self.requests = []
        #: The answers about its identity, which are half of all and never change.
        self.introductions = {}
        self.hooks_before, self.hooks_after, self.rewrites = [], [], []

    @cached_property
    def admin(self):
        api, member = self.api, self.api.member
        handlers = front_end_handlers(api.parts, MetricCollector(), member.role.readiness)
        options = {"clock": api.clock, "data_dir": self.directory, "process": RunsOn.STANDALONE}
        return Admin(*handlers, config=member.config, settle=api.settle, **options)

    @cached_property
    def data_dir(self):
        """A directory with the operator token."""
        self.directory.mkdir()
        OperatorAccess(str(self.directory), self.api.member.config.auth).create_token()
        return self.directory

    def answer(self, request):
        """Return the bytes with which the admin listener answers those of a request."""
        peer = HttpClient(self.admin, HOST, HOST)
        peer.transport._lenient = True
        peer.channel.dataReceived(request)
        self.api.settle()
        peer.drop()
        return peer.transport.value()

    def before(self, kind, action, **which):
        """Call `action` before a command's request of a type or to a route. `which` are the other fields of a Hook.

        An exception class is raised instead. ConnectionDropped loses the request, and Kazoo's other errors answer it.
        """
        self.hooks_before.append(Hook(kind, action, **which))

    def after(self, op, action, **which):
        """As `before`, when the server has applied the request and the command has not got the reply."""
        self.hooks_after.append(Hook(op, action, **which))

    def rewrite(self, route, edit, times=ALWAYS, **which):
        """Replace a route's answers by `edit(answer)`, which returns the JSON or a status and the JSON."""
        self.rewrites.append(Hook(route, edit, times=times, **which))

    def refuse(self, route, status, code="", **which):
        self.rewrite(route, lambda _: (status, {"error": f"refused with {status}", "code": code}), **which)

    def clear_hooks(self):
        self.hooks_before, self.hooks_after, self.rewrites = [], [], []

    def sent(self, kind):
        """Return the bytes of the commands' requests of a type or to a route."""
        return [body for each, body in self.requests if each == kind]


class Stream:
    """Stands in for a connected socket."""

    def __init__(self, server, port):
        self.server, self.port, self.unread = server, port, bytearray()

    def send(self, data):
        self.sendall(bytes(data))
        return len(data)

    def recv(self, count):
        data = bytes(self.unread[:count])
        del self.unread[:count]
        return data

    def getpeername(self):
        return HOST, self.port

    def gettimeout(self):
        return 3600

    def settimeout(self, *_):
        pass

    setsockopt = setblocking = close = settimeout

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()


class ClientStream(Stream):
    """A connection to the client port."""

    def __init__(self, server):
        super().__init__(server, server.port)
        self.peer = server.api.connect()
        self.peer.transport.write = self.unread.extend
        self.peer.transport.writeSequence = lambda parts: self.unread.extend(b"".join(parts))

    def sendall(self, data):
        if self.server.is_zookeeper and data.startswith(b"srvr"):
            self.unread += ZOOKEEPER_SRVR
            return
        revision = self.server.tree.zxid
        self.peer.connection.dataReceived(data)
        self.server.api.settle()
        self.server.network.clock.now_ms += self.server.tree.zxid != revision

    def pending(self):
        """Tell Kazoo to read without a `select`."""
        return 1

    def close(self):
        self.peer.drop()


class AdminStream(Stream):
    """A connection to the admin listener. The request arrives when its answer is asked for."""

    def __init__(self, server):
        super().__init__(server, server.admin_port)
        self.request = b""

    def sendall(self, data):
        self.request += data

    def makefile(self, _mode):
        """Return the answer. As with a socket, an error comes when it is read: `HTTPResponse` relies on that."""
        try:
            return io.BufferedReader(io.BytesIO(self._answer()))
        except BaseException as error:
            return Mock(**{"readline.side_effect": error})

    def _answer(self):
        server, request, self.request = self.server, self.request, b""
        route = request.split(b" ", 2)[1].partition(b"?")[0].decode()
        server.requests.append((route, request))
        run_hooks(server.hooks_before, route, request)
        answer = server.introductions.get(request) or server.answer(request)
        if route in ("/cluster/id", "/cluster/listeners"):
            server.introductions[request] = answer
        for hook in [each for each in server.rewrites if each.is_due(route, request)]:
            edited = hook.action(json.loads(answer[answer.index(b"{") : answer.rindex(b"}") + 1]))
            status, content = edited if isinstance(edited, tuple) else (200, edited)
            body = content if isinstance(content, bytes) else json.dumps(content).encode()
            answer = b"HTTP/1.1 %d Edited\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body)
        return answer


class Session(ConnectionHandler):
    """Kazoo's connection, driven by its caller instead of a thread. It reconnects at once."""

    def __init__(self, network, *arguments, **options):
        super().__init__(*arguments, **options)
        self.network, self.is_of_command = network, isinstance(self.handler, Handler)
        self.is_sending = False
        #: Collects what is written, unless it is None.
        self.held = None

    def start(self):
        self._write_sock = SimpleNamespace(send=len, close=lambda: None)
        self.network.sessions.append(self)
        self.connect()

    def stop(self, _timeout=None):
        if self in self.network.sessions:
            self.send_queued()
            self.network.sessions.remove(self)
            self.disconnect(KeeperState.CLOSED)
        return True

    def connect(self):
        self.disconnect()
        self._xid = 0
        for host, port in self.client.hosts:
            try:
                self._connect(host, host, port)
                return self.send_queued()
            except SessionExpiredError:
                self.disconnect(KeeperState.EXPIRED_SESSION)
                return self.connect()
            except AuthFailedError as error:
                self.logger.warning("AUTH_FAILED closing: %s", error)
                return self.disconnect(KeeperState.AUTH_FAILED)
            except ConnectionDropped as error:
                self.logger.warning("Connection dropped: %s", error)
        return None

    def disconnect(self, state=KeeperState.CONNECTING):
        if self._socket:
            self._socket.close()
        self._socket = None
        self.client._session_callback(state)

    def send_queued(self):
        while self.client._queue and self._socket and not self.is_sending:
            try:
                self.exchange(*self.client._queue.popleft())
            except ConnectionDropped:
                self.connect()
        for each in self.network.sessions:
            while each._socket and each._socket.unread and not each.is_sending:
                each._read_socket(0)

    def exchange(self, request, result):
        if isinstance(request, Burst):
            self.exchange_burst(request, result)
            return
        stream, server, pending = self._socket, self._socket.server, self.client._pending
        kind, body = (request.type, bytes(request.serialize())) if self.is_of_command else (None, b"")
        server.requests += [(kind, body)] * self.is_of_command
        self._xid += 1
        pending.append((request, result, xid := AUTH_XID if request.type == Op.AUTH else self._xid))
        self.is_sending = True
        try:
            run_hooks(server.hooks_before, kind, body)
            self._submit(request, 0, xid)
            run_hooks(server.hooks_after, kind, body)
            while pending:
                self._read_socket(0)
        except (ZookeeperError, KazooTimeoutError, KeyboardInterrupt) as error:
            pending.clear()
            stream.unread.clear()
            if isinstance(error, KeyboardInterrupt):
                raise
            result.set_exception(error)
        finally:
            self.is_sending = False

    def exchange_burst(self, burst, result):
        """Exchange the requests of a burst one by one, so that hooks can act between them."""
        stream, server, pending = self._socket, self._socket.server, self.client._pending
        self._xid += 1
        pending.append((burst, result, self._xid))
        self.is_sending = True
        try:
            self.held = bytearray()
            self._submit(burst, 0, self._xid)
            frames, self.held = self.held, None
            for xid, (kind, body) in enumerate(burst.requests, burst.first_xid):
                server.requests += [(kind, body)] * self.is_of_command
                try:
                    run_hooks(server.hooks_before * self.is_of_command, kind, body)
                    stream.send(frames[: 12 + len(body)])
                    run_hooks(server.hooks_after * self.is_of_command, kind, body)
                except ZookeeperError as error:
                    stream.unread[:] = struct.pack(">iiqi", 16, xid, 0, error.code)
                del frames[: 12 + len(body)]
                while pending and len(burst.replies) <= xid - burst.first_xid:
                    self._read_socket(0)
                if not pending:
                    break
        except (KazooTimeoutError, KeyboardInterrupt) as error:
            pending.clear()
            stream.unread.clear()
            if isinstance(error, KeyboardInterrupt):
                raise
            result.set_exception(error)
        finally:
            self.is_sending = False

    def _write(self, message, _timeout):
        if self.held is None:
            self._socket.send(message)
        else:
            self.held += message


def at_once(work):
    """Stand in for `in_background`."""
    future = Future()
    try:
        future.set_result(work())
    except Exception as error:
        future.set_exception(error)
    return future


class MemoryServers:
    """The servers of one test, and their clock. Data directories and temporary files go into `directory`."""

    def __init__(self, directory):
        self.directory, self.clock, self.servers, self.sessions = directory, Clock(), [], []

    def start(self, **keys):
        self.servers.append(Server(self, len(self.servers) + 1, keys))
        return self.servers[-1]

    def dial(self, address, *_):
        for server in self.servers:
            if address[1] == server.port:
                return ClientStream(server)
            if address[1] == server.admin_port and server.has_admin and not server.is_zookeeper:
                return AdminStream(server)
        raise ConnectionRefusedError(111, "Connection refused")

    def disconnect_commands(self):
        """Leave the running commands without a connection until `reconnect_commands`."""
        for each in self.sessions:
            if each.is_of_command:
                each.disconnect()

    def reconnect_commands(self):
        for each in self.sessions:
            if each.is_of_command:
                each.connect()

    def install(self, monkeypatch):
        queue = KazooClient._call

        def call(client, request, result):
            outcome = queue(client, request, result)
            client._connection.send_queued()
            return outcome

        def client_port(status):
            return next((each.port for each in self.servers if each.admin_url == status.admin_url), -1)

        replacements = {
            "kazoo.client.ConnectionHandler": lambda *arguments, **options: Session(self, *arguments, **options),
            "tempfile.tempdir": str(self.directory),
            "znoded.cli.connection.admin_discovery.in_background": at_once,
            "znoded.cli.connection.admin_listener._becomes_readable": lambda _stream, _timeout_s: True,
            "znoded.cli.connection.discovery.in_background": at_once,
            "znoded.cli.connection.repeats.time": self.clock,
            "znoded.cli.connection.session_factory.CLOSE_TIMEOUT_S": 3600,
            "znoded.cli.retries.time": self.clock,
            "znoded.cli.znodes.older_than.time": self.clock,
            "znoded.net.reactor.interface.time": self.clock,
            "znoded.status.cluster_survey.BURST_S": 3600,  # the reactors' clocks stand still
        }
        for name, replacement in replacements.items():
            monkeypatch.setattr(name, replacement)
        for owner, name, replacement in [
            (socket, "create_connection", self.dial),
            (ServerStatus, "client_port", property(client_port)),
            (KazooClient, "_call", call),
            (SequentialThreadingHandler, "start", lambda _self: None),
            (SequentialThreadingHandler, "create_connection", lambda _self, address, **_: self.dial(address)),
            (SequentialThreadingHandler, "dispatch_callback", lambda _self, callback: callback.func(*callback.args)),
        ]:
            monkeypatch.setattr(owner, name, replacement)
