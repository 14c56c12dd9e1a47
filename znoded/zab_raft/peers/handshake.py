"""The handshake by which two peers authenticate each other at the start of a connection. Pure.

    dialler                                            acceptor
      hello: purpose, identity, target, nonce       ->
                                                    <-  reply: identity, nonce, proof
      proof                                         ->
                                                    <-  verdict: accepted, or a reason

A proof is an HMAC-SHA256 of the prover's role, the hello and the reply, keyed with the cluster's shared secret. It can
therefore be neither replayed nor reflected. Without a secret, the proof is empty. In place of its next message, either
side may send a verdict with a reason and close. Each nonce also carries its sender's feature levels (see `levels`).
"""

from __future__ import annotations

import hmac
from enum import IntEnum
from struct import Struct
from typing import NamedTuple

from znoded.common.feature_level import Level
from znoded.common.input_files import secret_text
from znoded.jute.primitives import JuteError, Reader, encode_buffer
from znoded.zab_raft.causes import Cause
from znoded.zab_raft.peers.identity import Identity
from znoded.zab_raft.peers.levels import Versions

FORMAT = 1
#: The maximum size of a handshake payload.
HANDSHAKE_BYTES_LIMIT = 1024
NONCE_BYTES = 32
ADDRESS_BYTES_LIMIT = 300
REASON_BYTES_LIMIT = 400

_MAGIC = b"znoded peer\n"
_HEAD = Struct(f">{len(_MAGIC)}sHB")
_IDENTITY = Struct(">16sIQ16s")
_HELLO = Struct(">BI")
_NONCE = Struct(f">{NONCE_BYTES}s")
_HELLO_KIND, _REPLY_KIND, _PROOF_KIND, _VERDICT_KIND = range(1, 5)


class Purpose(IntEnum):
    """The type of a peer connection, which the dialler states in its hello."""

    FRAMES = 1
    SNAPSHOT = 2
    #: A join request, or another one-off query or identity probe. The dialler need not be in the cluster.
    ENTER = 3
    #: A proxy's stream of committed commands. A proxy has no identity, and expects no particular member.
    PROXY = 4
    #: Heartbeats, votes and other control frames, on a second connection beside `FRAMES`: see `lanes`.
    CONTROL = 5


class Refused(Exception):
    """The peer rejected the handshake. The message is the peer's reason."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.cause = Cause.of(reason)


class Mistrusted(Exception):
    """This side rejects the peer. The message is the reason, worded so that either side can log it."""


class WrongProof(Mistrusted):
    """The peer failed to prove that it has the same secret."""


class Hello(NamedTuple):
    """The dialler's first message. `to_number` is the member that it expects, `address` its own peer address."""

    purpose: Purpose
    identity: Identity
    to_number: int
    address: str
    nonce: bytes

    @property
    def versions(self) -> Versions:
        """The connecting peer's release, and the protocol feature levels that it supports and requires."""
        return Versions.of_nonce(self.nonce)

    def encode(self) -> bytes:
        parts = _HELLO.pack(self.purpose, self.to_number), encode_buffer(self.address.encode()), self.nonce
        return _head(_HELLO_KIND) + _encode_identity(self.identity) + b"".join(parts)

    @classmethod
    def decode(cls, payload: bytes) -> Hello:
        """Decode a hello. Raises JuteError if it is malformed, or Mistrusted for another protocol version."""
        reader = _body(payload, _HELLO_KIND)
        identity = _decode_identity(reader)
        purpose, to_number = reader.unpack(_HELLO)
        address = reader.buffer() or b""
        nonce = reader.data[reader.position :]
        if len(nonce) != NONCE_BYTES or len(address) > ADDRESS_BYTES_LIMIT or purpose not in Purpose._value2member_map_:
            raise JuteError("invalid hello message")
        try:
            return cls(Purpose(purpose), identity, to_number, address.decode(), nonce)
        except UnicodeDecodeError as error:
            raise JuteError("the address in a hello is not text") from error


class Dialling:
    """The dialler's side of one handshake. The caller sends `hello`, and then `proof` after the reply."""

    def __init__(self, hello: Hello, secret: bytes) -> None:
        self.hello = hello.encode()
        self._secret = secret
        self._own_versions = hello.versions

    def receive_reply(self, payload: bytes) -> Identity:
        """Verify the acceptor's reply, set `proof` and `versions`, and return the acceptor's identity.

        Raises JuteError, Mistrusted or Refused.
        """
        _raise_refusal(payload)
        reader = _body(payload, _REPLY_KIND)
        identity = _decode_identity(reader)
        self.versions = Versions.of_nonce(*reader.unpack(_NONCE))
        transcript = _transcript(self.hello, payload[: reader.position])
        secret = _common_form(self._secret, self._own_versions, self.versions)
        _check_proof(secret, b"acceptor", transcript, payload[reader.position :])
        self.proof = _head(_PROOF_KIND) + _proof(secret, b"dialer", transcript)
        return identity

    def receive_verdict(self, payload: bytes) -> None:
        """Check the acceptor's final message. Raises Refused if it is a rejection, or JuteError if it is malformed."""
        _raise_refusal(payload)
        _body(payload, _VERDICT_KIND)


class Accepting:
    """Authenticates the peer of an incoming connection. Its owner sends `reply` to the hello, and then the verdict."""

    def __init__(self, identity: Identity, secret: bytes, nonce: bytes, proxy_secret: bytes | None = None) -> None:
        """Prepare the handshake. If `proxy_secret` is given, proxies authenticate with it instead of `secret`."""
        self._reply_body = _head(_REPLY_KIND) + _encode_identity(identity) + nonce
        self._secret = secret
        self._proxy_secret = proxy_secret
        self._own_versions = Versions.of_nonce(nonce)

    def receive_hello(self, payload: bytes) -> Hello:
        """Decode the unverified hello, and put our answer in `reply`. Raises JuteError, Mistrusted or Refused."""
        _raise_refusal(payload)
        hello = Hello.decode(payload)
        if hello.purpose is Purpose.PROXY and self._proxy_secret is not None:
            self._secret = self._proxy_secret
        self._secret = _common_form(self._secret, self._own_versions, hello.versions)
        self._transcript = _transcript(payload, self._reply_body)
        self.reply = self._reply_body + _proof(self._secret, b"acceptor", self._transcript)
        return hello

    def receive_proof(self, payload: bytes) -> None:
        """Verify the dialler's proof of the shared secret. Raises JuteError, Mistrusted or Refused."""
        _raise_refusal(payload)
        reader = _body(payload, _PROOF_KIND)
        _check_proof(self._secret, b"dialer", self._transcript, payload[reader.position :])


def verdict(reason: str = "") -> bytes:
    """Encode the final handshake message: a rejection for `reason`, or an acceptance if `reason` is empty."""
    return _head(_VERDICT_KIND) + reason.encode()[:REASON_BYTES_LIMIT]


def _head(kind: int) -> bytes:
    return _HEAD.pack(_MAGIC, FORMAT, kind)


def _body(payload: bytes, kind: int) -> Reader:
    """Check a handshake payload's magic, format and kind, and return a reader positioned after them."""
    reader = Reader(payload)
    magic, version, found = reader.unpack(_HEAD)
    if magic != _MAGIC:
        raise JuteError("the peer is not a znoded member")
    if version != FORMAT:
        raise Mistrusted(f"peer protocol mismatch: one side uses format {version}, the other {FORMAT}")
    if found != kind:
        raise JuteError(f"expected handshake part {kind}, got part {found}")
    return reader


def _raise_refusal(payload: bytes) -> None:
    if payload[: _HEAD.size] == _head(_VERDICT_KIND) and len(payload) > _HEAD.size:
        raise Refused(payload[_HEAD.size : _HEAD.size + REASON_BYTES_LIMIT].decode(errors="replace"))


def _encode_identity(identity: Identity) -> bytes:
    return _IDENTITY.pack(identity.cell, identity.number, identity.raft_id, identity.incarnation)


def _decode_identity(reader: Reader) -> Identity:
    return Identity(*reader.unpack(_IDENTITY))


def _transcript(hello: bytes, reply: bytes) -> bytes:
    return encode_buffer(hello) + encode_buffer(reply)


def _common_form(secret: bytes, own: Versions, other: Versions) -> bytes:
    """Return the secret as normalized text if both peers support that, and otherwise as the file's raw bytes.

    Releases before 0.4 treat a byte order mark, UTF-16 encoding and CRLF as part of the secret.
    """
    return secret_text(secret) if min(own.supported, other.supported) >= Level.SAFETY else secret


def _proof(secret: bytes, prover: bytes, transcript: bytes) -> bytes:
    return hmac.digest(secret, prover + b"\0" + transcript, "sha256") if secret else b""


def _check_proof(secret: bytes, prover: bytes, transcript: bytes, proof: bytes) -> None:
    if hmac.compare_digest(_proof(secret, prover, transcript), proof):
        return
    if not secret or not proof:
        raise WrongProof("only one of the two members has a cluster.secret_file")
    raise WrongProof("the members have different secrets in their cluster.secret_file, or the proof was replayed")
