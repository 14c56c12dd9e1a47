"""The handshake: who proves what to whom, and what a recording of it is worth."""

from __future__ import annotations

from functools import partial

import pytest
from hypothesis import given
from hypothesis import strategies as st

from znoded.jute.primitives import JuteError
from znoded.zab_raft.causes import Cause, Reason
from znoded.zab_raft.peers.handshake import (
    HANDSHAKE_BYTES_LIMIT,
    Accepting,
    Dialling,
    Hello,
    Mistrusted,
    Purpose,
    Refused,
    encode_hello,
    verdict,
)
from znoded.zab_raft.peers.identity import INCARNATION_BYTES, Identity
from znoded.zab_raft.peers.levels import Levels

VERSIONS = Levels().versions
SECRET = b"open sesame"
FIRST = Identity(bytes(16), 1, 11, bytes([1]) * INCARNATION_BYTES)
SECOND = Identity(bytes([9]) * 16, 254, 2**40, bytes([2]) * INCARNATION_BYTES)
NONCES = st.binary(min_size=32, max_size=32)


def hello(nonce: bytes = bytes(32), purpose: Purpose = Purpose.FRAMES) -> Hello:
    return Hello(purpose, FIRST, 254, "first.example:2888", VERSIONS, nonce)


def pair(secret: bytes = SECRET, other: bytes = SECRET, nonce: bytes = bytes(32)) -> tuple[Dialling, Accepting]:
    return Dialling(hello(nonce), secret), Accepting(bytes([7]) * 32, other)


@given(st.sampled_from([SECRET, b""]), st.sampled_from(Purpose), NONCES)
def test_both_sides_learn_who_the_other_is(secret: bytes, purpose: Purpose, nonce: bytes) -> None:
    dialling, accepting = Dialling(hello(nonce, purpose), secret), Accepting(nonce, secret)
    assert accepting.receive_hello(dialling.hello, SECOND, VERSIONS) == hello(nonce, purpose)
    assert dialling.receive_reply(accepting.reply) == SECOND
    accepting.receive_proof(dialling.proof)
    dialling.receive_verdict(verdict())
    assert max(map(len, (dialling.hello, dialling.proof, accepting.reply))) <= HANDSHAKE_BYTES_LIMIT


def test_an_acceptor_without_the_secret_is_found_out_by_the_dialler() -> None:
    dialling, accepting = pair(other=b"guessed")
    accepting.receive_hello(dialling.hello, SECOND, VERSIONS)
    with pytest.raises(Mistrusted, match="different secrets"):
        dialling.receive_reply(accepting.reply)


def test_a_dialler_without_the_secret_is_found_out_by_the_acceptor() -> None:
    dialling, accepting = pair()
    accepting.receive_hello(dialling.hello, SECOND, VERSIONS)
    dialling.receive_reply(accepting.reply)
    with pytest.raises(Mistrusted, match="different secrets"):
        accepting.receive_proof(dialling.proof[:-1] + bytes([dialling.proof[-1] ^ 1]))


@pytest.mark.parametrize(("secret", "other"), [(SECRET, b""), (b"", SECRET)])
def test_a_secret_on_one_side_only_is_no_secret(secret: bytes, other: bytes) -> None:
    dialling, accepting = pair(secret, other)
    accepting.receive_hello(dialling.hello, SECOND, VERSIONS)
    with pytest.raises(Mistrusted, match="only one of the two"):
        dialling.receive_reply(accepting.reply)


def test_a_replayed_dialler_is_refused() -> None:
    dialling, accepting = pair()
    accepting.receive_hello(dialling.hello, SECOND, VERSIONS)
    dialling.receive_reply(accepting.reply)
    again = Accepting(bytes([8]) * 32, SECRET)
    again.receive_hello(dialling.hello, SECOND, VERSIONS)
    with pytest.raises(Mistrusted, match="replayed"):
        again.receive_proof(dialling.proof)


def test_a_replayed_acceptor_is_refused() -> None:
    dialling, accepting = pair()
    accepting.receive_hello(dialling.hello, SECOND, VERSIONS)
    with pytest.raises(Mistrusted, match="replayed"):
        pair(nonce=bytes([1]) * 32)[0].receive_reply(accepting.reply)


def test_an_acceptor_s_proof_is_none_for_a_dialler() -> None:
    dialling, accepting = pair()
    accepting.receive_hello(dialling.hello, SECOND, VERSIONS)
    dialling.receive_reply(accepting.reply)
    with pytest.raises(Mistrusted):
        accepting.receive_proof(dialling.proof[:-32] + accepting.reply[-32:])


@given(st.data())
def test_no_changed_byte_goes_unnoticed(data: st.DataObject) -> None:
    dialling, accepting = pair()
    changed = bytearray(dialling.hello)
    changed[data.draw(st.integers(0, len(changed) - 1))] ^= data.draw(st.integers(1, 255))

    def shake() -> None:
        accepting.receive_hello(bytes(changed), SECOND, VERSIONS)
        dialling.receive_reply(accepting.reply)

    with pytest.raises((JuteError, Mistrusted, Refused)):
        shake()


@given(st.binary(max_size=200), st.integers(1, 5), st.booleans())
def test_garbage_raises_only_what_is_expected(garbage: bytes, kind: int, with_head: bool) -> None:
    payload = b"znoded peer\n\0\2" + bytes([kind]) + garbage if with_head else garbage
    dialling, accepting = pair()
    for take in (
        partial(accepting.receive_hello, own=SECOND, versions=VERSIONS),
        dialling.receive_reply,
        dialling.receive_verdict,
    ):
        try:
            take(payload)
        except (JuteError, Mistrusted, Refused):
            pass


def test_a_reason_is_handed_on() -> None:
    dialling, accepting = pair()
    accepting.receive_hello(dialling.hello, SECOND, VERSIONS)
    for take in (
        partial(accepting.receive_hello, own=SECOND, versions=VERSIONS),
        accepting.receive_proof,
        dialling.receive_reply,
        dialling.receive_verdict,
    ):
        with pytest.raises(Refused, match="^because$"):
            take(verdict("because"))
    assert len(verdict("x" * 10_000)) < HANDSHAKE_BYTES_LIMIT


@pytest.mark.parametrize("cause", [None, *Cause])
def test_a_cause_travels_as_a_code_whatever_the_text_says(cause):
    text = "was removed from the cluster and added again under a new raft id" * 20
    with pytest.raises(Refused) as refused:
        pair()[0].receive_verdict(verdict(Reason(text, cause)))
    assert refused.value.cause is cause


def test_a_code_of_a_later_release_is_no_cause():
    with pytest.raises(Refused, match="^because$") as refused:
        pair()[0].receive_verdict(verdict() + b"\xffbecause")
    assert refused.value.cause is None


def test_a_hello_of_another_format_gets_one_more_try():
    later = b"znoded peer\n\0\x09\1"
    dialling, accepting = pair()
    assert accepting.receive_hello(later, SECOND, VERSIONS) is None
    with pytest.raises(Refused, match="one side uses format 9, the other 2") as refused:
        dialling.receive_reply(accepting.reply)
    assert refused.value.cause is Cause.FORMAT
    with pytest.raises(Mistrusted, match="format 9"):
        accepting.receive_hello(later, SECOND, VERSIONS)
    assert accepting.receive_hello(dialling.hello, SECOND, VERSIONS) == hello()
    assert (dialling.receive_reply(accepting.reply), dialling.versions) == (SECOND, VERSIONS)


def test_a_dialler_of_the_last_release_may_begin_in_format_1():
    dialling, accepting = pair()
    assert accepting.receive_hello(b"znoded peer\n\0\1\1", SECOND, VERSIONS) is None
    assert accepting.reply.startswith(b"znoded peer\n\0\2\4")  # that release then repeats its hello in format 2
    assert accepting.receive_hello(dialling.hello, SECOND, VERSIONS) == hello()


def test_either_side_names_both_ways_on_for_a_peer_that_has_only_format_1():
    refusal = b"znoded peer\n\0\1\4peer protocol mismatch"
    ways_on = r"runs znoded 0\.9 or earlier.* stop all servers .* go through 0\.10\.0"
    dialling, accepting = pair()
    with pytest.raises(Mistrusted, match=ways_on):
        dialling.receive_reply(refusal)
    accepting.receive_hello(b"znoded peer\n\0\1\1", SECOND, VERSIONS)
    with pytest.raises(Mistrusted, match=ways_on):
        accepting.receive_hello(refusal, SECOND, VERSIONS)


@pytest.mark.parametrize("cut", [0, 3, 16, 80])
def test_a_cut_hello_is_none(cut: int) -> None:
    with pytest.raises(JuteError):
        pair()[1].receive_hello(encode_hello(hello())[:cut], SECOND, VERSIONS)


def test_an_address_that_is_not_text_is_refused() -> None:
    payload = encode_hello(hello()).replace(b"first.example", b"\xff" * 13)
    with pytest.raises(JuteError, match="not text"):
        pair()[1].receive_hello(payload, SECOND, VERSIONS)


def connects(diallers: bytes, acceptors: bytes) -> bool:
    """Each side has the content of its secret file."""
    dialling, accepting = pair(diallers.strip(), acceptors.strip())
    accepting.receive_hello(dialling.hello, SECOND, VERSIONS)
    try:
        dialling.receive_reply(accepting.reply)
        accepting.receive_proof(dialling.proof)
    except Mistrusted:
        return False
    return True


def test_a_byte_order_mark_and_line_ends_are_no_part_of_a_secret() -> None:
    plain, saved = b"0123456789abcdef\nsecond line\n", "\ufeff0123456789abcdef \r\nsecond line\r\n".encode()
    assert connects(saved, plain)
    assert connects(plain, saved)
    assert not connects(saved, plain.upper())


def test_a_secret_that_is_no_text_or_only_blanks_is_still_a_secret() -> None:
    for secret in b"\xff\xfe\0\xd8 random \x80", "\ufeff          ".encode():
        assert connects(secret, secret)
        assert not connects(secret, b"")
