"""Kerberos logins through the `gssapi` library: SASL GSSAPI (RFC 4752) and HTTP Negotiate (RFC 4559).

Accepting a ticket never contacts the KDC, so the reactor waits for it. The library reads the keytab and `krb5_conf` at
each login, from copies in memory: a renewed keytab takes effect at once, and one that hangs stays in force. If the
library hangs on a file of its own, such as the replay cache, logins fail until it returns.
"""

from __future__ import annotations

import base64
import operator
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from importlib import import_module
from typing import Any, TypeVar, cast

from znoded.access.file_copy import copy_of
from znoded.access.sasl import SaslFailure
from znoded.config.kerberos import KerberosConfig
from znoded.net.blocking import BlockingCall, wait_at_start
from znoded.net.rate_limited_log import printable

#: The largest token accepted. Active Directory's tickets reach 64 KiB.
TOKEN_BYTES_LIMIT = 1 << 17
#: Our SASL offer: a bit mask of security layers, then their buffer size. Like ZooKeeper, we offer no layer.
NO_LAYER = 1
OFFER = bytes((NO_LAYER, 0, 0, 0))
#: Microsoft's OID for Kerberos, which Windows offers first.
WINDOWS_KERBEROS = "1.2.840.48018.1.2.2"

T = TypeVar("T")

#: SASL and HTTP have a call each, so that a hung replay cache fails only the logins that need it.
_SASL_CALL: BlockingCall[Any] = BlockingCall("the Kerberos library", operator.call)
_HTTP_CALL: BlockingCall[Any] = BlockingCall("the Kerberos library and its replay cache", operator.call)


class KerberosFailure(SaslFailure):
    """A ticket or the keytab cannot be used. The text says why."""


def prepare(config: KerberosConfig) -> None:
    """Set up Kerberos at startup. Raises KerberosFailure if the keytab has no key for the principal."""

    def check(keytab: str) -> None:
        with _library(f"the Kerberos keytab {config.keytab} cannot be used") as gssapi:
            _acceptor(gssapi, keytab, config.principal, for_http=False)

    if config.krb5_conf:
        os.environ["KRB5_CONFIG"] = copy_of(config.krb5_conf)  # the only way to pass the path to the library
    copy_of(config.keytab)
    wait_at_start("the Kerberos library", partial(check, config.keytab))


class GssapiServer:
    """The server side of one SASL GSSAPI exchange: accepts a ticket, then negotiates "no security layer"."""

    def __init__(self, config: KerberosConfig) -> None:
        self._config = config
        self._context: Any = None
        self._has_offered = False
        #: The client's name in UTF-8; None until it has authenticated.
        self.authorization_id: bytes | None = None

    def step(self, token: bytes) -> bytes | None:
        """Process the client's next token and return the reply, or None after the last step. Raises KerberosFailure."""
        if len(token) > TOKEN_BYTES_LIMIT:
            raise KerberosFailure(f"a Kerberos token of {len(token)} bytes; the limit is {TOKEN_BYTES_LIMIT}")
        return _bounded(_SASL_CALL, self._config, partial(self._step, token))

    def _step(self, token: bytes, keytab: str) -> bytes | None:
        with _library("its Kerberos ticket was refused") as gssapi:
            if self._context is None:
                self._context = _acceptor(gssapi, keytab, self._config.principal, for_http=False)
            if not self._context.complete and (reply := _accept(self._context, token)):
                return reply
            if not self._has_offered:
                self._has_offered = True
                return bytes(self._context.wrap(OFFER, False).message)
            choice = self._context.unwrap(token).message
            if len(choice) < len(OFFER) or choice[0] != NO_LAYER:
                raise KerberosFailure("it asks for a SASL security layer; use TLS for that")
            # The rest of `choice` names a user to act for. Ignore it: the identity comes from the ticket alone.
            self.authorization_id = _client_name(gssapi, self._context, self._config)
        return None


def accept_negotiate(credentials: bytes, config: KerberosConfig) -> tuple[bytes, bytes]:
    """Verify HTTP Negotiate credentials, and return (client name, base64 reply token). Raises KerberosFailure.

    The ticket must be for an HTTP principal of the keytab. The library's replay cache rejects a reused token.
    """
    try:
        token = base64.b64decode(credentials, validate=True)
    except ValueError:
        raise KerberosFailure("the Negotiate credentials are not base64") from None
    return _bounded(_HTTP_CALL, config, partial(_negotiate, token, config))


def _negotiate(token: bytes, config: KerberosConfig, keytab: str) -> tuple[bytes, bytes]:
    with _library("the Kerberos ticket was refused") as gssapi:
        context = _acceptor(gssapi, keytab, None, for_http=True)
        reply = _accept(context, token)
        if not context.complete:
            raise KerberosFailure("the Negotiate credentials hold no Kerberos ticket")
        service = str(context.target_name)
        if not service.upper().startswith("HTTP/"):  # Active Directory ignores the case
            raise KerberosFailure(f"the Kerberos ticket is for {printable(service)}, not for HTTP/HOST")
        return _client_name(gssapi, context, config), base64.b64encode(reply)


def negotiate_header(host: str) -> str:
    """Build the Authorization header for one request to `host` from the ticket cache. Raises KerberosFailure."""
    with _library(f"no Kerberos ticket for HTTP/{host}") as gssapi:
        service = gssapi.Name(f"HTTP@{host}", gssapi.NameType.hostbased_service)
        token = gssapi.SecurityContext(name=service, mech=gssapi.MechType.kerberos, usage="initiate").step()
    return "Negotiate " + base64.b64encode(token).decode()


def _bounded(call: BlockingCall[Any], config: KerberosConfig, work: Callable[[str], T]) -> T:
    """Return `work(path of the keytab's copy)`. Raises KerberosFailure, also if the library does not return in time."""
    try:
        if config.krb5_conf:
            with suppress(OSError):  # the last copy stays
                copy_of(config.krb5_conf)
        keytab = copy_of(config.keytab)
    except OSError as error:
        raise KerberosFailure(f"the Kerberos keytab {config.keytab} cannot be read: {error.strerror}") from error
    try:
        return cast(T, call.within(config.timeout_ms / 1000, work, keytab))
    except TimeoutError as error:
        raise KerberosFailure(error.strerror) from error
    except KerberosFailure as failure:
        raise KerberosFailure(str(failure).replace(keytab, config.keytab)) from failure


@contextmanager
def _library(what_failed: str) -> Iterator[Any]:
    """Yield the optional `gssapi` module, and convert its errors inside the block to KerberosFailure."""
    gssapi = import_module("gssapi")
    try:
        yield gssapi
    except gssapi.exceptions.GSSError as error:
        is_minor = bool(error.min_code)
        why = "; ".join(error.get_all_statuses(error.min_code if is_minor else error.maj_code, not is_minor))
        if why == os.strerror(0):  # MIT's library reports "Success" for a token of an unknown mechanism
            why = "not a Kerberos token"
        raise KerberosFailure(f"{what_failed}: {printable(why)}") from error
    except (gssapi.exceptions.GeneralError, ValueError) as error:
        raise KerberosFailure(f"{what_failed}: {printable(str(error))}") from error


def _acceptor(gssapi: Any, keytab: str, principal: str | None, *, for_http: bool) -> Any:
    """Create a server-side GSSAPI context. SASL needs no replay cache: its last step requires the session key."""
    name = principal and gssapi.Name(principal, gssapi.NameType.kerberos_principal)
    store = {"keytab": f"FILE:{keytab}"} | ({} if for_http else {"rcache": "none:"})
    mechanisms = None if for_http else [gssapi.MechType.kerberos]  # browsers wrap Kerberos in SPNEGO
    context = gssapi.SecurityContext(
        creds=gssapi.Credentials(name=name, usage="accept", mechs=mechanisms, store=store), usage="accept"
    )
    context.__DEFER_STEP_ERRORS__ = False  # otherwise a failed step returns an error token and raises later
    return context


def _accept(context: Any, token: bytes) -> bytes:
    if not token:
        raise ValueError("the token is empty")
    return bytes(context.step(token) or b"")


def _client_name(gssapi: Any, context: Any, config: KerberosConfig) -> bytes:
    if context.mech not in (gssapi.MechType.kerberos, gssapi.OID.from_int_seq(WINDOWS_KERBEROS)):
        raise ValueError("the mechanism is not Kerberos")
    principal = bytes(context.initiator_name).decode()
    if principal.startswith("WELLKNOWN/ANONYMOUS@"):
        raise ValueError("it is anonymous")
    return config.name_of(principal, config.default_realm or _default_realm(gssapi)).encode()


def _default_realm(gssapi: Any) -> str:
    """Return the default realm of krb5.conf, or "" if it has none, by letting the library qualify a bare name."""
    with suppress(gssapi.exceptions.GSSError):
        name = gssapi.Name("any", gssapi.NameType.kerberos_principal).canonicalize(gssapi.MechType.kerberos)
        return str(name).partition("@")[2]
    return ""
