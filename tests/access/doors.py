"""Every way to read one znode at a real server, over TLS. A door returns whether it has shown the znode's value."""

import base64
import json
import ssl
from contextlib import suppress
from functools import partial
from http.client import HTTPException, HTTPSConnection
from typing import NamedTuple

from tests.jute.factory import i4, request, string
from tests.support.codec import NOTIFICATION_XID, auth_body, event_of, path_body, reply_of, set_watches_body
from tests.support.socket_client import ANSWER_TIMEOUT_S, Wire
from znoded.access.sasl import DIGEST_URI, DigestMd5Client
from znoded.common import multiplex
from znoded.jute.ops import Op

TENANT = "/team"
#: It is named as a contender, so that the views of locks and elections show it too.
PATH = f"{TENANT}/a__lock__0000000000"
#: Anybody may read it. It is written after PATH, so a watch that has its event has had the other's, or never will.
MARKER = "/marker"
#: Whole groups of base64, so that its encoding is the start of each value's.
SECRET = b"sesame"
RECURSIVE = 1
CLOSED = OSError, HTTPException


class Login(NamedTuple):
    """A TLS context, with or without a certificate, and the credentials of `digest`, `sasl` or `operator`."""

    tls: ssl.SSLContext
    scheme: str = ""
    credentials: str = ""

    @property
    def headers(self):
        if self.scheme == "operator":
            return {"Authorization": f"Bearer {self.credentials}"}
        return {"Authorization": f"Basic {base64.b64encode(self.credentials.encode()).decode()}"} if self.scheme else {}


def has_secret(data):
    return SECRET in data or base64.b64encode(SECRET) in data


class WireClient(Wire):
    """A session. Its calls return None once the connection is closed."""

    def log_in(self, login):
        self.events = []
        with suppress(OSError):
            self.socket = login.tls.wrap_socket(self.socket, server_hostname="127.0.0.1")
            self.shake(600_000)
        if login.scheme == "sasl":
            challenge = self.call(Op.SASL, string(b"")).body[4:]
            client = DigestMd5Client(*login.credentials.split(":"), DIGEST_URI, b"nonce")
            self.call(Op.SASL, string(client.respond(challenge)))
        elif login.scheme:
            self.call(Op.AUTH, auth_body(login.scheme.encode(), login.credentials.encode()), xid=-4)
        return self

    def call(self, op, body, xid=1):
        with suppress(OSError):
            self.send(request(xid, op, body))
            while payload := self.receive():
                if (reply := reply_of(payload)).xid != NOTIFICATION_XID:
                    return reply
                self.events.append(event_of(reply).path.decode())
        return None

    def get(self):
        reply = self.call(Op.GET_DATA, path_body(PATH.encode()))
        return reply is not None and has_secret(reply.body)

    def watch(self):
        self.call(Op.ADD_WATCH, string(b"/") + i4(RECURSIVE))

    def had_event(self):
        """Events come before the reply to a later request."""
        self.call(Op.SYNC, string(b"/"))
        events, self.events = self.events, []
        return PATH in events

    def catches_up(self, revision):
        self.call(Op.SET_WATCHES2, set_watches_body(revision, [], [b"/"]), xid=-8)
        return self.had_event()


class HttpClient(HTTPSConnection):
    """One connection, which is kept alive and never dialled again."""

    auto_open = False

    def __init__(self, port, login):
        super().__init__("127.0.0.1", port, timeout=ANSWER_TIMEOUT_S, context=login.tls)
        self._headers = login.headers
        with suppress(*CLOSED):
            self.connect()

    def shows(self, target, body=None):
        return has_secret(self.ask(target, body))

    def ask(self, target, body=None):
        with suppress(*CLOSED):
            headers = self._headers | {"Content-Type": "application/json"}
            self.request("POST" if body else "GET", target, body and json.dumps(body), headers)
            return self.getresponse().read()
        return b""

    def stream(self, target):
        """The lines of a stream, or of its refusal."""
        with suppress(*CLOSED):
            self.request("GET", target, headers=self._headers)
            yield from self.getresponse()

    def multiplexed(self):
        """Switch to frames. Returns a function that makes a call, and yields its payloads."""
        with suppress(*CLOSED):
            upgrade = {"Connection": "Upgrade", "Upgrade": multiplex.PROTOCOL}
            self.request("GET", multiplex.PATH, headers=self._headers | upgrade)
            if self.getresponse().status == 101:
                return partial(self._call, multiplex.Decoder())
        return lambda _target: iter(())

    def _call(self, decoder, target):
        with suppress(*CLOSED):
            self.sock.sendall(multiplex.encode(1, multiplex.REQUEST, f"GET {target}\n".encode()))
            while data := self.sock.recv(1 << 16):
                for frame in list(decoder.feed(data)):
                    yield frame.payload
                    if frame.kind >= 200:
                        return


def shown_until(lines, end):
    """Whether a stream shows the value up to the line that has `end`, or before it closes."""
    data = b""
    for line in lines:
        data += line
        if end.encode() in line:
            break
    return has_secret(data)
