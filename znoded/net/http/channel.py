"""HTTP connections with limits on body size, request time and unread responses.

The HTTP API and the admin listener build on these classes. Twisted itself limits the headers of a request to 16 KiB and
500 lines.

A request's target is parsed once, so that access rules and handlers cannot interpret it differently.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from enum import Enum, auto
from functools import cached_property, lru_cache, partial
from io import BytesIO
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import unquote_to_bytes

from twisted.internet.error import ConnectionDone
from twisted.logger import LogEvent, Logger, LogLevel, globalLogPublisher
from twisted.python.failure import Failure
from twisted.web.http import HTTPChannel
from twisted.web.resource import Resource
from twisted.web.server import Request, Site

from znoded.net.http.backpressure import Unread
from znoded.net.log_level import threshold
from znoded.net.rate_limited_log import ClientLog, printable
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.scheduler import scheduler_of
from znoded.net.wrong_protocol import FIRST_BYTES, Spoken, with_first_bytes, wrong_protocol

_ABSOLUTE_FORM = re.compile(rb"https?://([\w.~:\[\]%-]+)(/.*)?", re.IGNORECASE)
_MALFORMED = re.compile(rb"#|%(?![0-9a-f]{2})", re.IGNORECASE)
_CONTROL = re.compile(r"[\x00-\x1f\x7f]")


class InvalidTarget(ValueError):
    """The request target is malformed. The message says why, without quoting the target."""


class Target(NamedTuple):
    """A parsed request target. `path` is unescaped UTF-8 starting with "/". `host` is set only for an absolute URL."""

    path: bytes
    host: bytes


@lru_cache(32)
def parse_target(target: bytes) -> Target:
    """Parse a target without its query. Raises InvalidTarget.

    Escapes are decoded once. Doubled slashes and dot segments stay as they are, so they match no route.
    """
    host = b""
    if absolute := _ABSOLUTE_FORM.fullmatch(target):
        host, target = absolute[1], absolute[2] or b"/"
    if not target.startswith(b"/"):
        raise InvalidTarget("the request target must be a path that begins with a slash, or an http or https URL")
    if _MALFORMED.search(target):
        raise InvalidTarget("the path has a '#' or a malformed percent-escape")
    path = unquote_to_bytes(target)
    try:
        text = path.decode()
    except UnicodeDecodeError:
        raise InvalidTarget("the path is not UTF-8") from None
    if _CONTROL.search(text):
        raise InvalidTarget("the path has a control character")
    return Target(path, host)


log = Logger()

DONE = Failure(ConnectionDone())
#: The time allowed for receiving a complete request, from the start of the connection or the end of the previous
#: request. When a connection is closing, the client has the same time to read the rest of its response.
REQUEST_TIMEOUT_S = 60.0
#: The limit on the total size of a site's request bodies in progress. Above it, only small requests are accepted.
MAX_BODIES_BYTES = 256 * 1024 * 1024
#: Reading pauses once this much input is buffered. Until then it continues, in order to detect a disconnect.
READ_AHEAD_BYTES = 16 * 1024


class Refusal(Enum):
    """The reason why a request is rejected before it reaches a handler."""

    BUSY = auto()
    BODY_TOO_LARGE = auto()
    LINE_TOO_LONG = auto()
    BAD_TARGET = auto()


class LimitedChannel(HTTPChannel):
    """An HTTP connection that serves one request at a time, with backpressure.

    A request is parsed only after the transport has accepted the previous response, because responses can be a thousand
    times as large as requests. Only `_serve_next` feeds Twisted's parser, and `_advance` decides whether to read.
    """

    site: LimitedSite
    transport: Any
    _is_counted = False
    _first_bytes = b""
    #: Input that has not been parsed yet.
    _input = b""
    #: Whether a call of `_serve_next` is pending or running.
    _is_scheduled = False
    #: Hands the request that was just parsed to its handler.
    _parsed: Callable[[], None] | None = None
    _is_closing = False
    _abort_timer: Any = None
    #: The response bytes counted as unread. Some of them may have been sent since.
    _unread_bytes = 0

    def connectionMade(self) -> None:
        super().connectionMade()  # type: ignore[no-untyped-call]
        self.site.open_channels.add(self)
        self._is_counted = self.site.enter(self)
        if not self._is_counted:
            self.refuse(Refusal.BUSY)

    def dataReceived(self, data: bytes) -> None:
        if len(self._first_bytes) < FIRST_BYTES and not self._is_closing:
            self._first_bytes = with_first_bytes(self._first_bytes, data)
            if why := wrong_protocol(self._first_bytes, Spoken.HTTP, self.site.balancers_key):
                self.log_close(why)
                self._respondToBadRequestAndDisconnect()  # type: ignore[no-untyped-call]
        if not self._is_closing:
            self._input += data
            self._advance(at_once=True)

    def _advance(self, at_once: bool = False) -> None:
        """Schedule the next request if it can be served, and pause reading while the input or output buffer is full.

        This runs after each call in which Twisted itself pauses or resumes the transport, and overrides that decision.
        """
        if self._can_serve and not self._is_scheduled:
            self._is_scheduled = True
            scheduler = scheduler_of(self.site.reactor)
            (scheduler.run if at_once else scheduler.defer)(self._serve_next, self.site)
        if self._is_closing:
            return
        if self.is_blocked or len(self._input) >= READ_AHEAD_BYTES:
            self.transport.pauseProducing()
        else:
            self.transport.resumeProducing()

    @property
    def _can_serve(self) -> bool:
        return bool(self._input) and not (self._handlingRequest or self.is_blocked or self._is_closing)

    def _serve_next(self) -> None:
        """Parse up to the end of one request, and call its handler."""
        try:
            if self._can_serve:
                self._parse()
                serve, self._parsed = self._parsed, None
                if serve is not None and not self._is_closing:
                    serve()
        except Exception:
            log.failure("internal error in an HTTP request; closing its connection")
            self.abort()
        self._is_scheduled = False
        self._advance()

    def _parse(self) -> None:
        data, self._input = self._input, b""
        try:
            super().dataReceived(data)  # type: ignore[no-untyped-call]
        except ValueError:  # a Content-Length with more digits than `int` takes
            self._respondToBadRequestAndDisconnect()  # type: ignore[no-untyped-call]
        self._input = b"".join(self._dataBuffer)  # the input after this request
        self._dataBuffer.clear()

    def request_parsed(self, serve: Callable[[], None]) -> None:
        """Store the callback that serves the request just parsed. It runs after the parser has returned."""
        self._parsed = serve

    def requestDone(self, request: LimitedRequest) -> None:
        super().requestDone(request)  # type: ignore[no-untyped-call]
        self._advance()

    def callLater(self, period_s: float, callback: Any) -> Any:
        """Schedule a call on the site's reactor. Twisted uses this method for the connection's timeout."""
        return self.site.reactor.callLater(period_s, callback)

    @property
    def raw_target(self) -> bytes:
        """The unparsed target of the request being received. The request object gets it only after the body."""
        return self._path

    @cached_property
    def host(self) -> str:
        """The client's IP address, in the form that ACLs use."""
        return str(getattr(self.transport.getPeer(), "host", "127.0.0.1")).removeprefix("::ffff:")

    @property
    def port(self) -> int:
        """The port of the client; 0 on a Unix socket."""
        return getattr(self.transport.getPeer(), "port", 0)

    def log_refusal(self, status: int, code: str, path: bytes = b"") -> None:
        """Log an error response at debug level. The message and the query are omitted: they may contain secrets."""
        if threshold.is_debug:
            request = f"{self.site.name} request {printable(path.decode(errors='replace'))}".rstrip()
            text, address = "{request} of {address} refused: {code} ({status:d})", f"{self.host}:{self.port}"
            log.debug(text, event="http_refused", request=request, address=address, code=code, status=status)

    def log_close(self, why: str) -> None:
        """Log why this connection is being closed, subject to the rate limit."""
        self.site.client_log.add(self.host, self.port, f"{self.site.name} listener: {why}")

    @property
    def is_blocked(self) -> bool:
        """Whether the transport's write buffer is full."""
        return bool(self._waitingForTransport)

    @property
    def is_closing(self) -> bool:
        """Whether this server has begun to close the connection, or it is closed."""
        return self._is_closing

    @property
    def is_answering(self) -> bool:
        """Whether a complete request has arrived and its response is still in progress."""
        return bool(self._handlingRequest) and not self._is_closing

    @property
    def has_input(self) -> bool:
        """Whether there is unparsed input or an unanswered request."""
        return bool(self.requests or self._input)

    def resetTimeout(self) -> None:
        """Do nothing, so that a client cannot extend the request timeout by trickling bytes."""

    def timeoutConnection(self) -> None:
        """Close the timed-out connection without Twisted's log line, with which clients could flood the log."""
        self.loseConnection()

    def written(self, size_bytes: int) -> None:
        """Count bytes just written toward the port's limit on unread responses, if the transport's buffer is full."""
        if self.is_blocked:
            self._unread_bytes += size_bytes
            self.site.unread.add(size_bytes)
            self.site.unread.add_consumer(self)

    def _clear_unread(self) -> None:
        self.site.unread.add(-self._unread_bytes)
        self._unread_bytes = 0
        self.site.unread.remove_consumer(self)

    def cut(self) -> int:
        """Abort the connection to free its unread output. Return 1, the number of clients aborted."""
        self._clear_unread()
        self.abort()
        return 1

    def pauseProducing(self) -> None:
        super().pauseProducing()  # type: ignore[no-untyped-call]
        self._advance()

    def resumeProducing(self) -> None:
        self._clear_unread()
        super().resumeProducing()  # type: ignore[no-untyped-call]
        self._advance()

    def loseConnection(self) -> None:
        """Close after the remaining output is sent, or abort after a timeout. Twisted alone would wait forever."""
        if not self._is_closing:
            self._is_closing = True
            self._abort_timer = self.callLater(REQUEST_TIMEOUT_S, self.abort)
            super().loseConnection()  # type: ignore[no-untyped-call]

    def abort(self) -> None:
        """Close the connection immediately, discarding unsent output."""
        self._is_closing = True
        self.transport.abortConnection()

    def connectionLost(self, reason: Failure = DONE) -> None:
        self._clear_unread()
        self.site.open_channels.discard(self)
        self._is_closing = True
        self._input = b""
        if self._abort_timer is not None and self._abort_timer.active():
            self._abort_timer.cancel()
        if self._is_counted:
            self.site.leave(self)
        super().connectionLost(reason)  # type: ignore[no-untyped-call]

    def refuse(self, refusal: Refusal, why: str = "") -> None:
        """Send an error response without calling a handler, and close. `why` says what is wrong with an invalid URL."""
        status, phrase, body = self.site.refused(self, refusal, why)
        head = b"HTTP/1.1 %d %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\nConnection: close\r\n\r\n"
        self.transport.write(head % (status, phrase.encode(), len(body)) + body)
        self.loseConnection()


def _log_unless_info(event: LogEvent) -> None:
    """Publish only warnings and errors. At info level, Twisted logs client faults and each HEAD request's raw URI."""
    if event["log_level"] > LogLevel.info:
        globalLogPublisher(event)


class LimitedRequest(Request):
    """An HTTP request whose body is kept in memory, and rejected if it exceeds the site's limit."""

    channel: LimitedChannel
    _log = Logger(observer=_log_unless_info)  # type: ignore[arg-type]
    #: Whether the client has disconnected.
    is_gone = False
    _body_bytes = 0
    _is_refused = False
    #: The name authenticated by the request's Negotiate token. It is cached because a token is accepted only once.
    kerberos_name: bytes | None = None

    if TYPE_CHECKING:  # Twisted has no types for these
        method: bytes
        path: bytes
        uri: bytes

        def getHost(self) -> object: ...
        def isSecure(self) -> bool: ...
        def setHeader(self, name: bytes, value: bytes) -> None: ...
        def finish(self) -> None: ...
        def registerProducer(self, producer: object, streaming: bool) -> None: ...
        def unregisterProducer(self) -> None: ...

    @property
    def body(self) -> bytes:
        """The request body. It is freed when the resource's `render` returns, because the response may take long."""
        return self._body.getvalue()

    @property
    def query(self) -> Mapping[bytes, list[bytes]]:
        """The values of each query parameter."""
        return self.args or {}

    @property
    def hosts(self) -> list[bytes]:
        """The values of the request's Host headers."""
        return list(self.requestHeaders.getRawHeaders(b"host", ()))

    @property
    def peer(self) -> tuple[str, int]:
        """The client's address and port, for the log."""
        peer = self.getClientAddress()  # type: ignore[no-untyped-call]
        return getattr(peer, "host", "a Unix socket"), getattr(peer, "port", 0)

    def on_gone(self, callback: Callable[[], object]) -> None:
        """Call `callback` if the client disconnects before the response is finished."""
        self.notifyFinish().addErrback(lambda _lost: callback())

    def gotLength(self, length: int | None) -> None:
        self.content = self._body = BytesIO()
        if length is not None and not self.channel.site.accepts_body(self, length):
            self._refuse(Refusal.BODY_TOO_LARGE)

    def handleContentChunk(self, data: bytes) -> None:
        site = self.channel.site
        self._body_bytes += len(data)
        site.bodies_bytes += len(data)
        if self._is_refused:
            return
        if not site.accepts_body(self, self._body_bytes):
            self._refuse(Refusal.BODY_TOO_LARGE)
        elif site.is_full and self._body_bytes > READ_AHEAD_BYTES:
            self._refuse(Refusal.BUSY)
        else:
            self._body.write(data)

    def requestReceived(self, command: bytes, path: bytes, version: bytes) -> None:
        self._release_body()
        if not self._is_refused:
            self.channel.request_parsed(partial(self._serve, command, path, version))

    def _serve(self, command: bytes, path: bytes, version: bytes) -> None:
        super().requestReceived(command, path, version)  # type: ignore[no-untyped-call]
        self.content = self._body = BytesIO()

    def process(self) -> None:
        """Reduce the request's URL to its parsed path before access checks and handlers see it, or refuse a bad URL."""
        try:
            self.path, host = parse_target(self.path)
        except InvalidTarget as error:
            self.channel.refuse(Refusal.BAD_TARGET, str(error))
            return
        if host:  # RFC 9112, 3.2.2: the URL's host overrides the Host header
            self.requestHeaders.setRawHeaders(b"host", [host])
        self.dispatch()

    def dispatch(self) -> None:
        """Hand the request, whose target is valid, to the site's resource."""
        super().process()  # type: ignore[no-untyped-call]

    def write(self, data: bytes) -> None:
        super().write(data)  # type: ignore[no-untyped-call]
        if data and not self.is_gone:
            self.channel.written(len(data))

    def connectionLost(self, reason: Any) -> None:
        self.is_gone = True
        self._release_body()
        super().connectionLost(reason)  # type: ignore[no-untyped-call]

    def _release_body(self) -> None:
        self.channel.site.bodies_bytes -= self._body_bytes
        self._body_bytes = 0

    def _refuse(self, refusal: Refusal) -> None:
        self._is_refused = True
        self.channel.refuse(refusal)


class LimitedSite(Site):
    """Base class for HTTP sites with limits, and without an access log or tracebacks in responses.

    A subclass decides which connections to admit, and builds the responses to rejected requests.
    """

    reactor: Reactor
    unread: Unread
    #: The listener's name in log lines.
    name = "HTTP"
    #: The setting that lists the listener's load balancers; empty if it supports none.
    balancers_key = ""

    noisy = False
    displayTracebacks = False

    def __init__(
        self, root: Resource, request_class: type[LimitedRequest], reactor: Reactor, body_limit_bytes: int
    ) -> None:
        super().__init__(  # type: ignore[no-untyped-call]
            root, request_class, timeout=REQUEST_TIMEOUT_S, reactor=reactor, parsePOSTFormSubmission=False
        )
        self.body_limit_bytes = body_limit_bytes
        #: The total size of the request bodies that are being received or processed.
        self.bodies_bytes = 0
        self.bodies_limit_bytes = MAX_BODIES_BYTES
        self.open_channels: set[LimitedChannel] = set()
        self.client_log = ClientLog(lambda: int(reactor.seconds() * 1000))

    @property
    def is_full(self) -> bool:
        """Whether the request bodies in progress exceed their memory limit."""
        return self.bodies_bytes > self.bodies_limit_bytes

    def accepts_body(self, request: LimitedRequest, size_bytes: int) -> bool:
        """Return whether a request may have a body of this size. Its headers have been parsed."""
        return size_bytes <= self.body_limit_bytes

    def abort_connections(self) -> None:
        """Close all connections at once."""
        for channel in list(self.open_channels):
            channel.abort()

    def enter(self, channel: Any) -> bool:
        """Register a new connection. Return False if the connection limit does not allow it."""
        raise NotImplementedError

    def leave(self, channel: Any) -> None:
        """Unregister a connection that `enter` admitted."""
        raise NotImplementedError

    def refused(self, channel: Any, refusal: Refusal, why: str) -> tuple[int, str, bytes]:
        """Record a rejected request. Return the response's status code, reason phrase and JSON body."""
        raise NotImplementedError

    def acceptableProtocols(self) -> list[bytes]:
        """Offer only HTTP/1.1, because a streaming response needs exclusive use of its connection."""
        return [b"http/1.1"]

    def log(self, request: object) -> None:
        """Do nothing: there is no access log."""
