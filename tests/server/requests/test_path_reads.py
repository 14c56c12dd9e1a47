"""getData, exists and the listings have one answer, whether they are served at once or behind a write."""

import itertools

import pytest

from tests.jute.factory import i4, request, string
from tests.server.harness import create, get_children, set_data
from tests.support.codec import reply_of
from tests.tenants.harness import TenantHarness, identity
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op

OPS = Op.GET_DATA, Op.EXISTS, Op.GET_CHILDREN, Op.GET_CHILDREN2
PATHS = b"/open", b"/own", b"/missing", b"", b"/a\0", b"/t/a", b"/t/missing", b"/t/a\0", b"/t/secret", None
#: What follows the path: no watch flag, each of its values, and more than that.
ENDS = b"", b"\0", b"\1", b"\2", b"\0\1", b"\1\0"


def furnished(has_tenant):
    server = TenantHarness(**{"limits.watches_per_session": 3})
    scheme, _, name = identity("ann").encode().partition(b":")
    own = request(1, Op.CREATE, string(b"/own"), string(b"x"), i4(1), i4(31), string(scheme), string(name), i4(0))
    paths = b"/open", b"/t", b"/t/a", b"/t/secret", *(b"/open/%d" % n for n in range(9))
    server.write(own, *(create(1, path) for path in paths))
    if has_tenant:
        server.policy(roles={"reader": [identity("ann")]}, prefixes={"/t/secret": {"roles": {"reader": []}}})
    return server


@pytest.mark.parametrize("has_tenant", [False, True])
@pytest.mark.parametrize("user", ["ann", None])
def test_a_read_behind_a_write_gets_the_same_answer_and_watch(has_tenant, user):
    server = furnished(has_tenant)
    reads = [request(2, op, string(path), end) for op, path, end in itertools.product(OPS, PATHS, ENDS)]
    outcomes = []
    for write in b"", set_data(1, b"/nowhere"):
        client = server.user(user)
        client.send(write, *reads)
        server.settle()
        replies = [reply_of(frame) for frame in client.frames()[bool(write) :]]
        watches = server.member.watches._modes[client.connection]
        outcomes.append(([(reply.error, reply.body) for reply in replies], watches))
    assert outcomes[0] == outcomes[1]
    assert len(replies) == len(reads)
    assert {reply.error for reply in replies} >= {0, ErrorCode.NO_NODE, ErrorCode.QUOTA_EXCEEDED}
    assert any(reply.error == ErrorCode.NO_AUTH for reply in replies) == (has_tenant or user is None)


def test_a_cached_list_is_refused_as_soon_as_its_acl_changes():
    server = furnished(has_tenant=False)
    client = server.user(None)
    for perms, error in (31, 0), (30, ErrorCode.NO_AUTH), (1, 0):
        acl = i4(1), i4(perms), string(b"world"), string(b"anyone")
        server.write(request(1, Op.SET_ACL, string(b"/open"), *acl, i4(-1)))
        client.send(get_children(2, b"/open"))
        assert client.replies() == [(2, error)]
        assert b"/open" in server.member.tree.child_lists.cached
