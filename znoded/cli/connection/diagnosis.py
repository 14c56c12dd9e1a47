"""Diagnoses failed connections to client ports by probing the ports with four-letter words."""

from __future__ import annotations

import socket
import ssl
from concurrent import futures
from contextlib import suppress

from znoded.cli.connection.kazoo_handler import CLOSED, ConnectErrors, cause_in
from znoded.cli.connection.servers import parse_server
from znoded.cli.output import printable
from znoded.common.addresses import Address
from znoded.common.tls_causes import TLS_RECORDS, client_hello
from znoded.common.word_client import MEMBERS_REQUEST, send_word

DIAGNOSIS_TIMEOUT_S = 2.0
NEEDS_TLS = "this port requires TLS; give --tls or --tls-ca"
NOT_SERVING = "it is not serving"


def connect_causes(addresses: list[Address], problems: ConnectErrors, context: ssl.SSLContext | None) -> str:
    """Return a message that explains why Kazoo cannot open a session at these hosts."""
    seen = {each: problems.unresolved.get(each.host) or problems.causes.get(each, "no answer") for each in addresses}
    return _explain_all(seen, context)


def failure_causes(failures: dict[Address, BaseException], context: ssl.SSLContext | None) -> str:
    """Return a message that explains why these hosts did not answer a four-letter word."""
    seen = {each: cause_in(str(getattr(error, "strerror", None) or error)) for each, error in failures.items()}
    return _explain_all(seen, context)


def _explain_all(seen: dict[Address, str], context: ssl.SSLContext | None) -> str:
    """Return `HOST:PORT,...: cause; ...` for the hosts in `seen`, probing those whose error there is inconclusive."""

    def cause(address: Address) -> str:
        return diagnosis(address, seen[address], context) if seen[address] in (CLOSED, "no answer") else seen[address]

    hosts: dict[str, list[str]] = {}
    with futures.ThreadPoolExecutor(len(seen)) as pool:
        for address, text in zip(seen, pool.map(cause, seen), strict=True):
            hosts.setdefault(text, []).append(str(address))
    texts = sorted(hosts, key=lambda text: not text.startswith(NOT_SERVING))  # the likeliest cause first
    return printable("; ".join(f"{','.join(hosts[text])}: {text}" for text in texts))


def diagnosis(address: tuple[str, int], symptom: str, context: ssl.SSLContext | None) -> str:
    """Probe a port with `srvr`, and return the likely cause of `symptom`. Servers drop clients without a reason."""
    answer = ""
    try:
        answer = send_word(address, b"srvr", DIAGNOSIS_TIMEOUT_S, context)
    except TimeoutError:
        with suppress(OSError):  # a TLS server waits for more than four bytes
            if not context and _speaks_tls(address):
                return NEEDS_TLS
        return "no answer within --timeout (host down, firewall, or a stalled process)"
    except OSError as error:
        if isinstance(error, ssl.SSLError) and (cause := cause_in(str(error))) != CLOSED:
            return cause
    if "not currently serving" in answer or "Mode: read-only" in answer:
        return why_not_serving(address, context)
    if "not in the whitelist" in answer:
        return f"{symptom}, and does not allow srvr, which would tell why (see its log)"
    if "Mode: " in answer:
        causes = "no quorum, a connection limit, a required login, or older data than this client has seen"
        return f"{symptom}, although it runs: {causes} (see its log)"
    with suppress(OSError):
        if context and send_word(address, b"srvr", DIAGNOSIS_TIMEOUT_S):
            return "this port does not use TLS; leave out the TLS options"
        if not context and _speaks_tls(address):
            return NEEDS_TLS
    return f"{symptom}: not a client port, a connection limit, or a refused client certificate (see its log)"


def why_not_serving(address: tuple[str, int], context: ssl.SSLContext | None) -> str:
    """Ask a server why it is not serving. ZooKeeper and servers that forbid `conf` do not say."""
    with suppress(OSError):
        server = parse_server(send_word(address, MEMBERS_REQUEST, DIAGNOSIS_TIMEOUT_S, context).encode(), address[0])
        if server and server.not_serving:
            return f"{NOT_SERVING}: {server.not_serving}"
    return f"{NOT_SERVING}: no quorum, or it is still starting or catching up (see its log)"


def _speaks_tls(address: tuple[str, int]) -> bool:
    """Return whether the port answers the start of a TLS handshake. Raises OSError."""
    with socket.create_connection(address, DIAGNOSIS_TIMEOUT_S) as plain:
        plain.sendall(client_hello())
        return plain.recv(1) in TLS_RECORDS
