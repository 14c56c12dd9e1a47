"""SASL DIGEST-MD5 (RFC 2831): a server for our clients (protocol.md 13), and a client for ZooKeeper's quorum port.

This obsolete mechanism is kept for clients that support no other. Only qop `auth` is offered, so there is no security
layer. An exchange is: an empty token, the server's challenge, the client's response, and the server's proof that it
knows the password too.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import re
from collections.abc import Iterator, Mapping

REALM = b"zk-sasl-md5"
DIGEST_URI = b"zookeeper/zk-sasl-md5"
NONCE_COUNT = b"00000001"
QUALITY = b"auth"
#: RFC 2831, 2.1.2: a longer response must be refused.
RESPONSE_BYTES_LIMIT = 4096

REQUIRED = (b"username", b"realm", b"nonce", b"cnonce", b"nc", b"digest-uri", b"response")

# One directive: a name, and a token or a quoted string as its value; any white space around them.
_DIRECTIVE = re.compile(
    rb"""[ \t\r\n]*(?P<name>[!#$%&'*+.^_`|~0-9A-Za-z-]+)[ \t\r\n]*=[ \t\r\n]*"""
    rb"""(?:"(?P<quoted>(?:[^"\\]|\\.)*)"|(?P<token>[!#$%&'*+.^_`|~0-9A-Za-z/-]+))[ \t\r\n]*""",
    re.DOTALL,
)
_ESCAPE = re.compile(rb"\\(.)", re.DOTALL)


class SaslFailure(Exception):
    """A SASL exchange failed. The message is for the log, and is not sent to the client."""


class DigestMd5Server:
    """The server side of one DIGEST-MD5 exchange.

    `users` maps names to passwords. `nonce` must be unique and unpredictable.
    """

    def __init__(self, users: Mapping[str, str], nonce: bytes) -> None:
        self._users = users
        self._nonce = base64.b64encode(nonce)
        self._challenged = False
        #: The user's name in UTF-8; None until the client has authenticated.
        self.authorization_id: bytes | None = None

    def step(self, token: bytes) -> bytes:
        """Process the client's next token and return the reply. Raises SaslFailure, which ends the exchange."""
        if self.authorization_id is not None:
            raise SaslFailure("unexpected token after the end of the exchange")
        if not self._challenged:
            if token:
                raise SaslFailure("the first token of DIGEST-MD5 must be empty")
            self._challenged = True
            return b'realm="%s",nonce="%s",charset=utf-8,algorithm=md5-sess' % (REALM, self._nonce)
        return self._verify(token)

    def _verify(self, token: bytes) -> bytes:
        fields = parse_directives(token)
        self._check(fields)
        user = _text(fields[b"username"])
        password = self._users.get(user)
        proof = None
        for user_bytes, password_bytes in _encodings(user, password or ""):
            secret = md5(user_bytes + b":" + REALM + b":" + password_bytes)
            if hmac.compare_digest(_hash(secret, fields, b"AUTHENTICATE:"), fields[b"response"]):
                proof = _hash(secret, fields, b":")
        # Unknown users take the same time as wrong passwords.
        if proof is None or password is None:
            raise SaslFailure(f"unknown user {user!r} or wrong password")
        self.authorization_id = user.encode()
        return b"rspauth=" + proof

    def _check(self, fields: dict[bytes, bytes]) -> None:
        """Raise SaslFailure unless the client's response matches our challenge and uses only options that we offer."""
        for name in REQUIRED:
            if not fields.get(name):
                raise SaslFailure(f"directive {name.decode()} is missing or empty")
        if not hmac.compare_digest(fields[b"nonce"], self._nonce):
            raise SaslFailure("the nonce does not match the challenge")
        expected = {b"realm": REALM, b"nc": NONCE_COUNT, b"digest-uri": DIGEST_URI}
        if b"qop" in fields:
            expected[b"qop"] = QUALITY
        if b"charset" in fields:
            expected[b"charset"] = b"utf-8"
        if b"authzid" in fields:
            expected[b"authzid"] = fields[b"username"]  # acting as another user is not allowed
        for name, value in expected.items():
            if fields[name] != value:
                raise SaslFailure(f"directive {name.decode()} is {fields[name]!r}; it must be {value!r}")


class DigestMd5Client:
    """The client side of one DIGEST-MD5 exchange. `uri` is SERVICE/HOST; `nonce` must be unique and unpredictable."""

    def __init__(self, user: str, password: str, uri: bytes, nonce: bytes) -> None:
        self._user, self._password = user, password
        self._fields = {b"cnonce": base64.b64encode(nonce), b"nc": NONCE_COUNT, b"digest-uri": uri}
        self._proof: bytes | None = None

    def respond(self, challenge: bytes) -> bytes:
        """Return the response to the server's challenge. Raises SaslFailure."""
        offered = parse_directives(challenge)
        if self._proof is not None or not offered.get(b"nonce"):
            raise SaslFailure("a challenge without a nonce, or a second one")
        realm = offered.get(b"realm", b"")
        fields = self._fields | {b"username": self._user.encode(), b"realm": realm, b"nonce": offered[b"nonce"]}
        secret = md5(b":".join((_latin_1_or_utf_8(self._user), realm, _latin_1_or_utf_8(self._password))))
        self._proof = _hash(secret, fields, b":")
        quoted = [b'%s="%s"' % (name, re.sub(rb'["\\]', rb"\\\g<0>", value)) for name, value in fields.items()]
        return b",".join(
            (b"charset=utf-8", *quoted, b"qop=auth", b"response=" + _hash(secret, fields, b"AUTHENTICATE:"))
        )

    def check_proof(self, token: bytes) -> None:
        """Raise SaslFailure unless the server's last token shows that it knows the password too."""
        if self._proof is None or not hmac.compare_digest(parse_directives(token).get(b"rspauth", b""), self._proof):
            raise SaslFailure("the server does not know the password")


def parse_directives(token: bytes) -> dict[bytes, bytes]:
    """Parse a token into its directives, with lower-case names and unquoted values (RFC 2831, 7.1).

    Raises SaslFailure, also for a duplicate: RFC 2831 allows repeated directives only from server to client.
    """
    if len(token) >= RESPONSE_BYTES_LIMIT:
        raise SaslFailure(f"a response of {len(token)} bytes; it must be below {RESPONSE_BYTES_LIMIT}")
    directives: dict[bytes, bytes] = {}
    for match in _directives(token):
        name = match["name"].lower()
        if name in directives:
            raise SaslFailure(f"duplicate directive {name.decode()}")
        quoted: bytes | None = match["quoted"]
        directives[name] = match["token"] if quoted is None else _ESCAPE.sub(rb"\1", quoted)
    return directives


def _directives(token: bytes) -> Iterator[re.Match[bytes]]:
    position = 0
    while True:
        match = _DIRECTIVE.match(token, position)
        if match is None:
            raise SaslFailure(f"no directive at byte {position} of the response")
        yield match
        position = match.end()
        if position == len(token):
            return
        if token[position : position + 1] != b",":
            raise SaslFailure(f"no comma at byte {position} of the response")
        position += 1


def md5(data: bytes) -> bytes:
    """Return the MD5 digest of `data`. MD5 is weak, so DIGEST-MD5 should run over TLS."""
    return hashlib.md5(data, usedforsecurity=False).digest()


def _hash(secret: bytes, fields: dict[bytes, bytes], purpose: bytes) -> bytes:
    """Compute RFC 2831's response-value (2.1.2.1). `purpose` is `AUTHENTICATE:` for a client, `:` for a server."""
    session = b":".join((secret, fields[b"nonce"], fields[b"cnonce"]))
    if b"authzid" in fields:
        session += b":" + fields[b"authzid"]
    key = md5(session).hex().encode()
    uri_hash = md5(purpose + fields[b"digest-uri"]).hex().encode()
    text = b":".join((key, fields[b"nonce"], fields[b"nc"], fields[b"cnonce"], QUALITY, uri_hash))
    return md5(text).hex().encode()


def _encodings(*texts: str) -> tuple[tuple[bytes, ...], ...]:
    """Encode `texts` in both ways that clients hash them: UTF-8, and ISO 8859-1 where possible (RFC 2831)."""
    return tuple(text.encode() for text in texts), tuple(_latin_1_or_utf_8(text) for text in texts)


def _latin_1_or_utf_8(text: str) -> bytes:
    try:
        return text.encode("latin-1")
    except UnicodeEncodeError:
        return text.encode()


def _text(name: bytes) -> str:
    """Decode a user name as UTF-8, which clients may send undeclared, and fall back to ISO 8859-1."""
    try:
        return name.decode()
    except UnicodeDecodeError:
        return name.decode("latin-1")
