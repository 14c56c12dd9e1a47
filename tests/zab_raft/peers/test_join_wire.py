"""The requests and responses of a member that joins."""

import pytest
from hypothesis import assume, given
from hypothesis import strategies as st

from znoded.jute.primitives import JuteError
from znoded.zab_raft.causes import Cause, Reason
from znoded.zab_raft.peers.bootstrap import UNUSED, Blocked, Denied, Empty, JoinRequest, Seeded, SeedMark, Welcome
from znoded.zab_raft.peers.join_wire import (
    REQUEST_BYTES_LIMIT,
    Lines,
    Query,
    decode_request,
    decode_response,
    encode_request,
    encode_response,
)

WELCOME = Welcome(bytes(range(16)), 3, True, b"roster", {1: (1, "a:1"), 3: (3, "b:2")})
ADDRESSES = st.text(max_size=20)
VOTERS = st.sampled_from([b"", b"v" * 32])
ANSWERS = st.one_of(
    st.builds(Empty, st.binary(max_size=32), VOTERS),
    st.sampled_from(Blocked),
    st.builds(Lines, st.sampled_from(Query), st.sampled_from(["", "server.1=a:1:2\nserver.2=b:1:2"])),
    st.builds(Denied, st.integers(0, 2**40), st.text(max_size=40)),
    st.builds(
        Welcome,
        st.binary(min_size=16, max_size=16),
        st.integers(0, 2**40),
        st.booleans(),
        st.binary(max_size=40),
        st.dictionaries(st.integers(0, 2**40), st.tuples(st.integers(0, 254), ADDRESSES), max_size=5),
        st.dictionaries(st.integers(0, 2**40), st.binary(min_size=16, max_size=16), max_size=5),
    ),
    st.builds(Seeded, st.binary(max_size=32), st.integers(0, 2**62 - 1), st.just(UNUSED), st.just(False), VOTERS),
    st.builds(Seeded, st.binary(max_size=32), st.integers(0, 2**62), st.just(b"h" * 16), st.booleans(), VOTERS),
)


@pytest.mark.tier("ci")
@given(ANSWERS)
def test_an_answer_comes_back_as_it_was(answer):
    assert decode_response(encode_response(answer)) == answer


@given(ANSWERS, st.data())
def test_damaged_answers_raise_nothing_but_jute_errors(answer, data: st.DataObject):
    payload = bytearray(encode_response(answer))
    assume(payload)
    payload[data.draw(st.integers(0, len(payload) - 1))] = data.draw(st.integers(0, 255))
    try:
        decode_response(bytes(payload[: data.draw(st.integers(0, len(payload)))]))
    except JuteError:
        pass


def test_an_address_without_end_is_refused():
    with pytest.raises(JuteError, match="an address of 301 bytes"):
        decode_response(encode_response(WELCOME._replace(members={1: (1, "x" * 301)})))


def test_a_count_that_cannot_be_is_refused_before_anything_is_allocated():
    payload = bytearray(encode_response(WELCOME._replace(members={})))
    payload[-10:-6] = b"\xff\xff\xff\xff"
    with pytest.raises(JuteError, match="4294967295 members in 6 bytes"):
        decode_response(bytes(payload))


@pytest.mark.parametrize("cause", [None, Cause.NOT_RECORDED_YET, Cause.STILL_ANSWERS, Cause.UNUSED])
def test_a_denial_keeps_its_cause_in_any_words(cause):
    denied = decode_response(encode_response(Denied(3, Reason("no", cause))))
    assert (denied.raft_id, denied.reason.cause, denied.reason[-2:]) == (3, cause, "no")


@pytest.mark.parametrize(
    "request_", [JoinRequest(), JoinRequest(wants_empty=True), JoinRequest(SeedMark(b"h" * 16, 9)), *Query]
)
def test_a_request_comes_back_as_it_was(request_):
    assert decode_request(payload := encode_request(request_)) == request_
    assert len(payload) <= REQUEST_BYTES_LIMIT
