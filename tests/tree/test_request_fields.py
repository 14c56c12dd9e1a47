"""The fields that writes take from their bytes are those of the jute records, and the same bytes are malformed."""

from hypothesis import given, settings
from hypothesis import strategies as st

from tests.tree.world import TreeHarness
from znoded.jute.errors import ErrorCode
from znoded.jute.multi import MultiRequest
from znoded.jute.ops import Op
from znoded.jute.primitives import JuteError, Reader, encode_buffer, encode_int
from znoded.jute.records import (
    Acl,
    CheckRequest,
    CreateRequest,
    CreateTtlRequest,
    DeleteRequest,
    SetAclRequest,
    SetDataRequest,
)
from znoded.tree.acl import OPEN_ACL
from znoded.tree.request_fields import create_fields, multi_ops, path_and_version, set_acl_fields

paths = st.sampled_from((b"/a", b"/a", b"/a/b", b"/a/b", b"", None))
values = st.sampled_from((b"value", b"", None))
numbers = st.integers(-1, 7)
entries = st.builds(Acl, st.integers(0, 31), paths, st.sampled_from((b"id", b"", None, bytes(5000))))
acls = st.sampled_from((OPEN_ACL, OPEN_ACL, None)) | st.lists(entries, max_size=3).map(tuple)
creates = st.builds(CreateRequest, paths, values, acls, numbers)
sets = st.builds(SetDataRequest, paths, values, numbers)
deletes = st.builds(DeleteRequest, paths, numbers)
operations = st.one_of(
    st.tuples(st.sampled_from((Op.CREATE, Op.CREATE2, Op.CREATE_CONTAINER)), creates),
    st.tuples(st.just(Op.CREATE_TTL), st.builds(CreateTtlRequest, paths, values, acls, numbers, numbers)),
    st.tuples(st.just(Op.SET_DATA), sets),
    st.tuples(st.just(Op.DELETE), deletes),
    st.tuples(st.just(Op.CHECK), st.builds(CheckRequest, paths, numbers)),
)


def variants(record):
    """The record whole, with bytes behind it, cut at each byte, and with odd numbers at each byte."""
    yield from (record, record + b"more")
    for at in range(min(len(record), 150)):
        yield record[:at]
        for number in (-2, -1, 1, (1 << 31) - 1):
            yield record[:at] + encode_int(number) + record[at + 4 :]


def outcome(decode, *arguments):
    try:
        return decode(*arguments)
    except JuteError:
        return JuteError


def fields_of(request):
    if isinstance(request, DeleteRequest | CheckRequest):
        return request.path, request.version
    if isinstance(request, SetDataRequest):
        return (request.path,)
    return request.path, encode_buffer(request.data), request.acl, request.flags, getattr(request, "ttl_ms", None)


def by_record(kind, record):
    reader = Reader(record, 3)
    return *fields_of(kind.decode(reader)), reader.position


DECODERS = {CreateRequest: create_fields, DeleteRequest: path_and_version}


@settings(max_examples=90)
@given(creates | deletes)
def test_a_write_has_the_fields_of_its_record(write):
    decode = DECODERS[type(write)]
    for record in variants(write.encode()):
        assert outcome(decode, b"abc" + record, 3) == outcome(by_record, type(write), b"abc" + record)


@settings(max_examples=60)
@given(st.builds(SetAclRequest, paths, acls, numbers))
def test_a_set_acl_has_the_fields_of_its_record(write):
    def by_acl_record(record):
        request = SetAclRequest.decode(Reader(record))
        return request.path, request.acl, request.version

    for record in variants(write.encode()):
        assert outcome(set_acl_fields, b"abc" + record, 3) == outcome(by_acl_record, record)


@settings(max_examples=20)
@given(sets)
def test_a_set_data_does_what_its_record_says(write):
    for record in variants(write.encode()):
        tree = TreeHarness()
        client = tree.session()
        client.create(b"/a", b"before")
        err, _ = client.send(Op.SET_DATA, record)
        request = outcome(SetDataRequest.decode, Reader(record))
        assert (err == ErrorCode.MARSHALLING_ERROR) == (request is JuteError)
        is_set = request is not JuteError and request.path == b"/a" and request.version in (-1, 0)
        assert (not err, tree.data(b"/a")) == (is_set, request.data if is_set else b"before")


def by_multi_record(record):
    ops = MultiRequest.decode(Reader(record)).ops
    if any(each.path is None or (isinstance(each, CreateRequest) and each.acl is None) for _, each in ops):
        raise JuteError
    return [(op, fields_of(each)) for op, each in ops]


@settings(max_examples=60)
@given(st.lists(operations, max_size=3))
def test_a_multi_has_the_operations_of_its_record(ops):
    def without_ends(record):
        return [(op, fields[:-1]) for op, fields in multi_ops(b"abc" + record, 3)]

    for record in variants(MultiRequest(tuple(ops)).encode()):
        assert outcome(without_ends, record) == outcome(by_multi_record, record)


def test_an_acl_of_dozens_of_entries_is_decoded_once_and_a_huge_one_is_not_kept():
    def is_kept(count):
        acl = tuple(Acl(31, b"x509", b"CN=service-%d,OU=platform,O=example" % number) for number in range(count))
        first, second = (create_fields(CreateRequest(path, b"", acl, 0).encode(), 0)[2] for path in (b"/a", b"/b"))
        assert first == second == acl
        return first is second

    assert is_kept(50)
    assert not is_kept(500)
