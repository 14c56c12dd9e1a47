"""A blocking client for another member's `/readyz` endpoint."""

from __future__ import annotations

import http.client
import socket
import ssl
from contextlib import closing
from enum import Enum, auto
from typing import NamedTuple

from znoded.common.addresses import host_of

REVISION_HEADER = "znoded-revision"
TIMEOUT_S = 2.0


class State(Enum):
    READY = auto()
    NOT_READY = auto()
    #: The connection was refused, or the name does not exist.
    DOWN = auto()
    #: No conclusive response, for example a timeout. The member may be serving.
    UNKNOWN = auto()


class Readiness(NamedTuple):
    """The result of probing another member's `/readyz`.

    `revision` identifies the version of the member's Kubernetes pod. A member reports it only while it is not ready and
    has not had a leader since it started; otherwise it is empty.
    """

    state: State
    revision: str = ""


def connection_to(host: str, port: int, is_tls: bool, timeout_s: float = TIMEOUT_S) -> http.client.HTTPConnection:
    """Create an HTTP(S) connection. It verifies no certificate, so send secrets over it only to a loopback `host`."""
    if not is_tls:
        return http.client.HTTPConnection(host, port, timeout=timeout_s)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return http.client.HTTPSConnection(host, port, timeout=timeout_s, context=context)


def readiness_at(peer: str, port: int, is_tls: bool) -> Readiness:
    """Query `/readyz` on the admin port `port` of the member whose peer address is `peer`."""
    try:
        with closing(connection_to(host_of(peer), port, is_tls)) as connection:
            connection.request("GET", "/readyz")
            response = connection.getresponse()
    except ConnectionRefusedError:
        return Readiness(State.DOWN)
    except socket.gaierror as error:
        return Readiness(State.DOWN if error.errno == socket.EAI_NONAME else State.UNKNOWN)
    except (OSError, ValueError, http.client.HTTPException):
        return Readiness(State.UNKNOWN)
    state = {200: State.READY, 503: State.NOT_READY}.get(response.status, State.UNKNOWN)
    return Readiness(state, response.getheader(REVISION_HEADER, ""))
