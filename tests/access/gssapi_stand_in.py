"""The part of the module `gssapi` that znoded uses, without a KDC. Tickets and keytabs are JSON.

tests/systems/interop has the real library.
"""

import json
import os
from importlib.machinery import ModuleSpec
from pathlib import Path
from types import SimpleNamespace

KERBEROS = "1.2.840.113554.1.2.2"
#: What the server gives for a ticket that asks for mutual authentication.
PROOF = b"\xfe the server's proof"
FAILURE = "Unspecified GSS failure"


class GeneralError(Exception):
    pass


class GSSError(Exception):
    """A code stands for its own text."""

    def __init__(self, maj_code, min_code=0):
        self.maj_code, self.min_code = maj_code, min_code

    def get_all_statuses(self, code, is_maj):
        return [code if code == (self.maj_code if is_maj else self.min_code) else "Unknown code"]


def ticket(client, service, mech=KERBEROS, **flags):
    """A client's first token. The flags are `mutual`, `spnego`, and `pending` for one that only negotiates."""
    return json.dumps({"client": client, "service": service, "mech": mech, **flags}).encode()


def signed(message):
    return b"signed " + message


class Gssapi:
    __spec__ = ModuleSpec("gssapi", None)
    exceptions = SimpleNamespace(GSSError=GSSError, GeneralError=GeneralError)
    MechType = SimpleNamespace(kerberos=KERBEROS)
    NameType = SimpleNamespace(kerberos_principal="principal", hostbased_service="service")
    OID = SimpleNamespace(from_int_seq=str)

    def __init__(self):
        #: The default realm of the krb5.conf, and the principal of the ticket cache.
        self.realm, self.user = "EXAMPLE.ORG", "ann@EXAMPLE.ORG"
        self.replay_cache = set()

    def Name(self, text, name_type):
        def canonicalize(mech):
            assert mech == KERBEROS
            if "@" not in name and not self.realm:
                raise GSSError(FAILURE, "Configuration file does not specify default realm")
            return name if "@" in name else f"{name}@{self.realm}"

        name = {"principal": text, "service": text.replace("@", "/")}[name_type]
        return SimpleNamespace(canonicalize=canonicalize)

    def Credentials(self, name=None, usage="both", mechs=None, store=None):
        assert usage == "accept"
        keys = json.loads(Path(store["keytab"].removeprefix("FILE:")).read_text())
        if name and name.canonicalize(KERBEROS) not in keys:
            raise GSSError(FAILURE, f"No key table entry found for {name.canonicalize(KERBEROS)}")
        seen = set() if store.get("rcache") == "none:" else self.replay_cache
        return SimpleNamespace(services=[name.canonicalize(KERBEROS)] if name else keys, mechs=mechs, seen=seen)

    def SecurityContext(self, name=None, creds=None, mech=None, usage=None):
        if usage == "accept":
            return Acceptor(creds)
        if not self.user:
            raise GSSError(FAILURE, "No Kerberos credentials available")
        return SimpleNamespace(step=lambda: ticket(self.user, name.canonicalize(mech), mech))


class Acceptor:
    __DEFER_STEP_ERRORS__ = True
    complete = False

    def __init__(self, credentials):
        self._credentials = credentials

    def step(self, token):
        assert token
        assert not self.complete
        try:
            return self._accept(token)
        except GSSError:
            if not self.__DEFER_STEP_ERRORS__:
                raise
            return b"an error token"

    def _accept(self, token):
        if not token.startswith(b"{"):
            raise GSSError(FAILURE, os.strerror(0))
        fields, credentials = json.loads(token), self._credentials
        if fields.get("spnego") and credentials.mechs == [KERBEROS]:
            raise GSSError("An unsupported mechanism was requested")
        if fields["service"] not in credentials.services:
            raise GSSError(FAILURE, f"Request ticket server {fields['service']} not found in keytab")
        if token in credentials.seen:
            raise GSSError(FAILURE, "Request is a replay")
        credentials.seen.add(token)
        self.complete, self.mech = not fields.get("pending"), fields["mech"]
        self.initiator_name, self.target_name = fields["client"].encode(), fields["service"]
        return PROOF if fields.get("mutual") else None

    def wrap(self, message, encrypt):
        if not self.complete:
            raise GeneralError("The context is not established")
        return SimpleNamespace(message=b"sealed" if encrypt else signed(message))

    def unwrap(self, token):
        if not token.startswith(signed(b"")):
            raise GSSError("A token had an invalid Message Integrity Check")
        return SimpleNamespace(message=token.removeprefix(signed(b"")))
