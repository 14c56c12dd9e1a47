"""Where the front end of a worker differs from that of a proxy."""

from types import SimpleNamespace

from tests.proxy.harness import Site
from znoded.tree.migration.commands import LINK, LINK_COUNT_BITS, begin, of_link
from znoded.tree.migration.state import Phase
from znoded.workers.worker import PARENT, Worker


def test_a_worker_gives_its_clients_to_the_parent_when_the_cluster_follows_zookeeper_again(net):
    parent = net.server(PARENT)
    member, feed = parent.member, SimpleNamespace(connect=net._connect, catch_up=lambda _applied_index: None)
    worker = Worker(member.config, net.clock, feed, relay=None)
    worker.start()
    net.wait(0.2)
    at_parent, at_worker = parent.client(), Site(net, worker).client()

    member.propose(begin(0, Phase.FROZEN, member.tree.term))
    net.wait_pinging(3, at_parent, at_worker)
    assert (worker.tree.migration.phase, at_worker.is_closed) == (Phase.FROZEN, False)
    member.propose(of_link(LINK, member.tree.term << LINK_COUNT_BITS | 1, generation=member.tree.migration.generation))
    net.wait_pinging(3, at_parent, at_worker)
    assert (worker.follows, at_parent.is_closed, at_worker.is_closed) == (True, False, True)
    assert at_worker.session_id in member.tree.sessions
