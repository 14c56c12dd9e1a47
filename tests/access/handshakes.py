"""A server's TLS context from its configuration table, and a handshake with it in memory."""

from __future__ import annotations

import ssl
import time
from pathlib import Path

from OpenSSL import SSL

from tests.support.pki import Issued, Pki
from znoded.access.tls import settings_of
from znoded.config import parse
from znoded.net.tls.contexts import ReloadingContext


def server(pki: Pki, clock=time.monotonic, **keys: object) -> ReloadingContext:
    keys["certificate"] = keys.get("certificate") or pki.issue("server").pem
    table = {name: str(value) if isinstance(value, Path) else value for name, value in keys.items()}
    return ReloadingContext(settings_of(parse({"admin": {"tls": table}}).admin.tls), clock)


def handshake(context: ReloadingContext, client: Issued | None = None, newest=ssl.TLSVersion.TLSv1_3) -> str:
    """The version and suite agreed on, or why the server refused."""
    theirs = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    theirs.check_hostname, theirs.verify_mode, theirs.maximum_version = False, ssl.CERT_NONE, newest
    if client:
        theirs.load_cert_chain(client.pem)
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    dialler, accepter = theirs.wrap_bio(incoming, outgoing), context.serverConnectionForTLS(None)
    accepter.set_accept_state()
    while True:
        try:
            dialler.do_handshake()
        except ssl.SSLWantReadError:
            pass
        accepter.bio_write(outgoing.read())
        try:
            accepter.do_handshake()
        except SSL.WantReadError:
            incoming.write(accepter.bio_read(1 << 16))
        except SSL.Error:
            return accepter.refusal or "refused"
        else:
            return f"{accepter.get_protocol_version_name()} {accepter.get_cipher_name()}"
