"""A tenant's usage is counted once at every process, wherever in a tree of proxies it arises."""

from tests.server.harness import auth, create, exists
from tests.tenants.harness import POLICIES, identity
from znoded.jute.errors import ErrorCode


def test_a_server_and_its_proxies_share_one_quota_of_watches(net):
    server = net.server("s:1", **{"auth.super_digest": identity("super").removeprefix("digest:")})
    policy = create(2, POLICIES + b"/t", b'{"max_watches": 10}')
    server.ask(server.client(), auth(b"digest", b"super:pw"), create(1, POLICIES), policy, create(3, b"/t"))
    sites = [server, net.proxy("s:1", at="p:1"), net.proxy("p:1"), net.proxy("s:1")]
    for site, count in zip(sites * 2, (1, 2, 3, 2, 0, 1, 1, 0), strict=True):
        watches = (exists(1, b"/t/%d" % number, True) for number in range(count))
        assert site.ask(site.client(), *watches) == [(1, ErrorCode.NO_NODE)] * count
        net.wait(0.5)
    for site in sites:
        assert site.ask(site.client(), exists(1, b"/t/more", True)) == [(1, ErrorCode.QUOTA_EXCEEDED)]
