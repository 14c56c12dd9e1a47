"""Each record's bytes, field by field, as protocol.md 1, 2 and 8 list them."""

from __future__ import annotations

import pytest

from tests.jute.by_op import REPLIES, REQUESTS
from tests.jute.cases import CASES, OPEN, OPEN_BYTES, PATH
from tests.jute.factory import i4, i8, multi
from tests.jute.strategies import ALL_RECORDS
from tests.jute.wire_records import RequestHeader
from znoded.jute.fields import Record
from znoded.jute.multi import MultiRequest
from znoded.jute.ops import Op
from znoded.jute.primitives import Reader
from znoded.jute.records import (
    ClientInfo,
    ConnectRequest,
    ConnectResponse,
    CreateTtlRequest,
    DeleteRequest,
    ReplyHeader,
    SetAclRequest,
    SetWatchesRequest,
)


@pytest.mark.parametrize(("value", "encoded"), CASES, ids=lambda case: type(case).__name__)
def test_a_record_is_its_fields_in_order(value: Record, encoded: bytes) -> None:
    assert value.encode() == encoded
    assert type(value).decode(Reader(encoded)) == value


def test_every_record_has_a_case() -> None:
    assert {type(value) for value, _ in CASES} == set(ALL_RECORDS)


def test_bytes_behind_a_record_are_left_alone() -> None:
    reader = Reader(PATH + i4(3) + b"more")
    assert DeleteRequest.decode(reader) == DeleteRequest(b"/a", 3)
    assert reader.remaining == 4


def test_negative_acl_counts_are_no_acl() -> None:
    for count in (-1, -2, -(2**31)):
        assert not SetAclRequest.decode(Reader(PATH + i4(count) + i4(0))).acl


def test_a_watch_list_of_count_minus_two_is_empty_and_of_minus_one_null() -> None:
    request = SetWatchesRequest.decode(Reader(i8(9) + i4(-2) + i4(-1) + i4(0)))
    assert (request.data, request.exist, request.child) == ((), None, ())


def test_create_ttl_passes_any_flags_in_a_multi() -> None:
    body = multi((21, PATH + i4(0) + OPEN_BYTES + i4(9) + i8(5)))
    assert MultiRequest.decode(Reader(body)).ops[0][1] == CreateTtlRequest(b"/a", b"", OPEN, 9, 5)


def test_the_end_mark_of_a_multi_counts_by_its_done_byte_alone() -> None:
    assert MultiRequest.decode(Reader(i4(5) + b"\7" + i4(3))) == MultiRequest(())


def test_every_op_that_a_client_may_send_has_its_request_and_reply() -> None:
    internal = {Op.CREATE_SESSION, Op.ERROR, Op.NOTIFICATION}
    assert set(REQUESTS) == set(Op) - internal
    assert set(REPLIES) - {Op.NOTIFICATION} == set(REQUESTS) - {Op.CHECK}


def test_every_record_is_that_of_an_op_or_stands_before_or_in_one() -> None:
    others = {ConnectRequest, ConnectResponse, RequestHeader, ReplyHeader, ClientInfo}
    assert {*REQUESTS.values(), *REPLIES.values()} | others == set(ALL_RECORDS)
