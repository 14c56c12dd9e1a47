"""The handshake by which two peers authenticate each other at the start of a connection. Pure.

    dialler                                            acceptor
      hello: identity, purpose, versions, nonce     ->
                                                    <-  reply: identity, versions, nonce, proof
      proof                                         ->
                                                    <-  verdict: accepted, or a cause and a reason

A proof is an HMAC-SHA256 of the prover's role, the hello and the reply, keyed with the cluster's shared secret. It can
therefore be neither replayed nor reflected. Without a secret, the proof is empty. In place of its next message, either
side may send a verdict with a reason and close.

A hello in another format is answered by a verdict with `Cause.FORMAT`. The dialler may then send one more hello, in the
verdict's format. That lets a release change the format. A proxy of 0.10 needs it, as does a member of 0.10 below
feature level 7: their first hello has format 1, which is that of earlier releases.
"""

from __future__ import annotations

import hmac
from enum import IntEnum
from struct import Struct
from typing import NamedTuple

from znoded.common.input_files import secret_text
from znoded.jute.primitives import JuteError, Reader, encode_buffer
from znoded.zab_raft.causes import Cause, Reason, cause_of, decode_reason, encode_reason
from znoded.zab_raft.peers.identity import Identity
from znoded.zab_raft.peers.levels import PROCESS_BYTES, Versions, too_old

#: The maximum size of a handshake payload.
HANDSHAKE_BYTES_LIMIT = 1024
NONCE_BYTES = 32
ADDRESS_BYTES_LIMIT = 300
REASON_BYTES_LIMIT = 400

_MAGIC = b"znoded peer\n"
_FORMAT = 2
_HEAD = Struct(f">{len(_MAGIC)}sHB")
_IDENTITY = Struct(">16sIQ16s")
_HELLO = Struct(">BI")
#: Later releases may append fields.
_VERSIONS = Struct(f">3B3H{PROCESS_BYTES}s")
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


class Rejection(Exception):
    """One end of a handshake rejects the other, for `reason`."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason
        self.cause = cause_of(reason)


class Refused(Rejection):
    """The peer rejected the handshake."""


class Mistrusted(Rejection):
    """This side rejects the peer. The reason is worded so that either side can log it."""


class WrongProof(Mistrusted):
    """The peer failed to prove that it has the same secret."""


class Hello(NamedTuple):
    """The dialler's first message. `to_number` is the member that it expects, `address` its own peer address."""

    purpose: Purpose
    identity: Identity
    to_number: int
    address: str
    versions: Versions
    nonce: bytes


def encode_hello(hello: Hello) -> bytes:
    target = _HELLO.pack(hello.purpose, hello.to_number) + encode_buffer(hello.address.encode())
    versions = _encode_versions(hello.versions, hello.nonce)
    return _head(_HELLO_KIND) + _encode_identity(hello.identity) + target + versions


def verdict(reason: str = "") -> bytes:
    """Encode the final handshake message: a rejection for `reason`, or an acceptance if `reason` is empty."""
    return _head(_VERDICT_KIND) + (encode_reason(reason)[:REASON_BYTES_LIMIT] if reason else b"")


class Dialling:
    """The dialler's side of one handshake. The caller sends `hello`, and then `proof` after the reply."""

    def __init__(self, hello: Hello, secret: bytes) -> None:
        self.hello = encode_hello(hello)
        self._secret = secret

    def receive_reply(self, payload: bytes) -> Identity:
        """Verify the acceptor's reply, set `proof` and `versions`, and return the acceptor's identity.

        Raises JuteError, Mistrusted or Refused.
        """
        reader = _body(payload, _REPLY_KIND)
        identity = _decode_identity(reader)
        self.versions, _ = _decode_versions(reader)
        transcript = _transcript(self.hello, payload[: reader.position])
        _check_proof(self._secret, b"acceptor", transcript, payload[reader.position :])
        self.proof = _head(_PROOF_KIND) + _proof(self._secret, b"dialer", transcript)
        return identity

    def receive_verdict(self, payload: bytes) -> None:
        """Check the acceptor's final message. Raises Refused if it is a rejection, or JuteError if it is malformed."""
        _body(payload, _VERDICT_KIND)


class Accepting:
    """Authenticates the peer of an incoming connection. Its owner sends `reply` to a hello, and then the verdict."""

    def __init__(self, nonce: bytes, secret: bytes, proxy_secret: bytes | None = None) -> None:
        """Prepare the handshake. If `proxy_secret` is given, proxies authenticate with it instead of `secret`."""
        self.reply = b""
        self._nonce = nonce
        self._secret = secret
        self._proxy_secret = proxy_secret

    def receive_hello(self, payload: bytes, own: Identity, versions: Versions) -> Hello | None:
        """Decode the unverified hello, and put our answer in `reply`. Return None if that asks for another format.

        Raises JuteError, Mistrusted or Refused.
        """
        if not self.reply and (why := _why_other_format(payload)):
            self.reply = verdict(why)
            return None
        hello = _decode_hello(payload)
        if hello.purpose is Purpose.PROXY and self._proxy_secret is not None:
            self._secret = self._proxy_secret
        body = _head(_REPLY_KIND) + _encode_identity(own) + _encode_versions(versions, self._nonce)
        self._transcript = _transcript(payload, body)
        self.reply = body + _proof(self._secret, b"acceptor", self._transcript)
        return hello

    def receive_proof(self, payload: bytes) -> None:
        """Verify the dialler's proof of the shared secret. Raises JuteError, Mistrusted or Refused."""
        reader = _body(payload, _PROOF_KIND)
        _check_proof(self._secret, b"dialer", self._transcript, payload[reader.position :])


def _head(kind: int) -> bytes:
    return _HEAD.pack(_MAGIC, _FORMAT, kind)


def _body(payload: bytes, kind: int) -> Reader:
    """Check a message's format and kind, and return a reader for the rest. Raises JuteError, Mistrusted or Refused."""
    if why := _why_other_format(payload):
        raise Mistrusted(why)
    reader = Reader(payload)
    *_, found = reader.unpack(_HEAD)
    if found == _VERDICT_KIND and reader.remaining:
        raise Refused(decode_reason(payload[_HEAD.size : _HEAD.size + REASON_BYTES_LIMIT]))
    if found != kind:
        raise JuteError(f"expected handshake part {kind}, got part {found}")
    return reader


def _why_other_format(payload: bytes) -> str:
    """Return an error text if a message has another format, or else ""."""
    magic, number, _ = Reader(payload).unpack(_HEAD)
    if magic != _MAGIC:
        raise JuteError("the peer is not a znoded member")
    if number == _FORMAT:
        return ""
    if number < _FORMAT:
        return Reason(too_old("the peer", "0.9 or earlier"), Cause.FORMAT)
    text = f"peer protocol mismatch: one side uses format {number}, the other {_FORMAT}; upgrade the older one"
    return Reason(text, Cause.FORMAT)


def _decode_hello(payload: bytes) -> Hello:
    reader = _body(payload, _HELLO_KIND)
    identity = _decode_identity(reader)
    purpose, to_number = reader.unpack(_HELLO)
    address = reader.buffer() or b""
    versions, nonce = _decode_versions(reader)
    if reader.remaining or len(address) > ADDRESS_BYTES_LIMIT or purpose not in Purpose._value2member_map_:
        raise JuteError("invalid hello message")
    try:
        return Hello(Purpose(purpose), identity, to_number, address.decode(), versions, nonce)
    except UnicodeDecodeError as error:
        raise JuteError("the address in a hello is not text") from error


def _encode_versions(versions: Versions, nonce: bytes) -> bytes:
    supported, required, allowed, release, process = versions
    return encode_buffer(_VERSIONS.pack(supported, required, allowed, *release, process)) + nonce


def _decode_versions(reader: Reader) -> tuple[Versions, bytes]:
    supported, required, allowed, *release, process = Reader(reader.buffer() or b"").unpack(_VERSIONS)
    (nonce,) = reader.unpack(_NONCE)
    return Versions(supported, required, allowed, tuple(release), process), nonce


def _encode_identity(identity: Identity) -> bytes:
    return _IDENTITY.pack(identity.cell, identity.number, identity.raft_id, identity.incarnation)


def _decode_identity(reader: Reader) -> Identity:
    return Identity(*reader.unpack(_IDENTITY))


def _transcript(hello: bytes, reply: bytes) -> bytes:
    return encode_buffer(hello) + encode_buffer(reply)


def _proof(secret: bytes, prover: bytes, transcript: bytes) -> bytes:
    return hmac.digest(secret_text(secret), prover + b"\0" + transcript, "sha256") if secret else b""


def _check_proof(secret: bytes, prover: bytes, transcript: bytes, proof: bytes) -> None:
    if hmac.compare_digest(_proof(secret, prover, transcript), proof):
        return
    if not secret or not proof:
        raise WrongProof("only one of the two members has a cluster.secret_file")
    raise WrongProof("the members have different secrets in their cluster.secret_file, or the proof was replayed")
