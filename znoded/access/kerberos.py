"""Kerberos logins through the `gssapi` library: SASL GSSAPI (RFC 4752) and HTTP Negotiate (RFC 4559).

Accepting a ticket reads the keytab and never asks the KDC, so it runs on the reactor, and a renewed keytab counts at
once.
"""

from __future__ import annotations

import base64
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from importlib import import_module
from typing import Any

from znoded.access.sasl import SaslFailure
from znoded.config.kerberos import KerberosConfig
from znoded.net.rate_limited_log import printable

#: Active Directory's tickets have up to 64 KiB.
TOKEN_BYTES_LIMIT = 1 << 17
#: The security layers that are offered, as a bit mask, and the size of their buffers. ZooKeeper wraps nothing either.
NO_LAYER = 1
OFFER = bytes((NO_LAYER, 0, 0, 0))
#: The number under which Windows offers Kerberos first.
WINDOWS_KERBEROS = "1.2.840.48018.1.2.2"


class KerberosFailure(SaslFailure):
    """A ticket or the keytab cannot be used. The text says why."""


def prepare(config: KerberosConfig) -> None:
    """For the start of a member. Raises KerberosFailure if the keytab has no key for the principal."""
    if config.krb5_conf:
        os.environ["KRB5_CONFIG"] = config.krb5_conf  # the library takes it in no other way
    with _library(f"the Kerberos keytab {config.keytab} cannot be used") as gssapi:
        _acceptor(gssapi, config, config.principal, for_http=False)


class GssapiServer:
    """One SASL exchange with one client: the ticket, our offer of no security layer, and its choice of that."""

    def __init__(self, config: KerberosConfig) -> None:
        self._config = config
        self._context: Any = None
        self._has_offered = False
        #: The name of the client's identity, in UTF-8; None until it is proven.
        self.authorization_id: bytes | None = None

    def step(self, token: bytes) -> bytes | None:
        """Take the client's next token and give ours, which is None at the end. Raises KerberosFailure."""
        if len(token) > TOKEN_BYTES_LIMIT:
            raise KerberosFailure(f"a Kerberos token of {len(token)} bytes; the limit is {TOKEN_BYTES_LIMIT}")
        with _library("its Kerberos ticket was refused") as gssapi:
            if self._context is None:
                self._context = _acceptor(gssapi, self._config, self._config.principal, for_http=False)
            if not self._context.complete and (answer := _accept(self._context, token)):
                return answer
            if not self._has_offered:
                self._has_offered = True
                return bytes(self._context.wrap(OFFER, False).message)
            choice = self._context.unwrap(token).message
            if len(choice) < len(OFFER) or choice[0] != NO_LAYER:
                raise KerberosFailure("it asks for a SASL security layer; use TLS for that")
            # The rest of `choice` is whom it wants to act for. That is ignored: a client is who its ticket says.
            self.authorization_id = _client_name(gssapi, self._context, self._config)
        return None


def accept_negotiate(credentials: bytes, config: KerberosConfig) -> tuple[bytes, bytes]:
    """The name of the client that sent `Negotiate CREDENTIALS`, and our token for it. Raises KerberosFailure.

    The ticket must be for an HTTP principal of the keytab. The library's replay cache refuses a token that comes again.
    """
    try:
        token = base64.b64decode(credentials, validate=True)
    except ValueError:
        raise KerberosFailure("the Negotiate credentials are not base64") from None
    with _library("the Kerberos ticket was refused") as gssapi:
        context = _acceptor(gssapi, config, None, for_http=True)
        answer = _accept(context, token)
        if not context.complete:
            raise KerberosFailure("the Negotiate credentials hold no Kerberos ticket")
        service = str(context.target_name)
        if not service.upper().startswith("HTTP/"):  # Active Directory ignores the case
            raise KerberosFailure(f"the Kerberos ticket is for {printable(service)}, not for HTTP/HOST")
        return _client_name(gssapi, context, config), base64.b64encode(answer)


def negotiate_header(host: str) -> str:
    """The Authorization header of one request to `host`, from the user's ticket cache. Raises KerberosFailure."""
    with _library(f"no Kerberos ticket for HTTP/{host}") as gssapi:
        service = gssapi.Name(f"HTTP@{host}", gssapi.NameType.hostbased_service)
        token = gssapi.SecurityContext(name=service, mech=gssapi.MechType.kerberos, usage="initiate").step()
    return "Negotiate " + base64.b64encode(token).decode()


@contextmanager
def _library(what_failed: str) -> Iterator[Any]:
    """The optional module; its errors leave the block as KerberosFailure."""
    gssapi = import_module("gssapi")
    try:
        yield gssapi
    except gssapi.exceptions.GSSError as error:
        is_minor = bool(error.min_code)
        why = "; ".join(error.get_all_statuses(error.min_code if is_minor else error.maj_code, not is_minor))
        if why == os.strerror(0):  # MIT's library says "Success" of a token that none of its mechanisms knows
            why = "not a Kerberos token"
        raise KerberosFailure(f"{what_failed}: {printable(why)}") from error
    except (gssapi.exceptions.GeneralError, ValueError) as error:
        raise KerberosFailure(f"{what_failed}: {printable(str(error))}") from error


def _acceptor(gssapi: Any, config: KerberosConfig, principal: str | None, *, for_http: bool) -> Any:
    """SASL needs no replay cache: whoever replays a ticket lacks the session key for the last step."""
    name = principal and gssapi.Name(principal, gssapi.NameType.kerberos_principal)
    store = {"keytab": f"FILE:{config.keytab}"} | ({} if for_http else {"rcache": "none:"})
    mechanisms = None if for_http else [gssapi.MechType.kerberos]  # browsers wrap Kerberos in SPNEGO
    context = gssapi.SecurityContext(
        creds=gssapi.Credentials(name=name, usage="accept", mechs=mechanisms, store=store), usage="accept"
    )
    context.__DEFER_STEP_ERRORS__ = False  # or it would give an error token, and raise at the next call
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
    """The library adds it to a name without one. Empty if the krb5.conf has none."""
    with suppress(gssapi.exceptions.GSSError):
        name = gssapi.Name("any", gssapi.NameType.kerberos_principal).canonicalize(gssapi.MechType.kerberos)
        return str(name).partition("@")[2]
    return ""
