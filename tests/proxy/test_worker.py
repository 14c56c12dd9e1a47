"""Where the front end of a worker differs from that of a proxy."""

from types import SimpleNamespace

from tests.proxy.harness import Site
from znoded.daemon.server import Hosting
from znoded.daemon.worker import PARENT, assemble_worker
from znoded.server.listeners import Listeners
from znoded.tree.commands import Command
from znoded.tree.migration.commands import LINK_COUNT_BITS, begin, link_command
from znoded.tree.migration.state import Phase


def test_a_worker_gives_its_clients_to_the_parent_when_the_cluster_follows_zookeeper_again(net):
    parent = net.server(PARENT)
    member, feed = parent.member, SimpleNamespace(connect=net._connect, catch_up=lambda _applied_index: None)
    proxy = assemble_worker(member.config, net.clock, feed, None, Hosting(Listeners(net.clock)))
    worker = proxy.front_end
    proxy.start()
    net.wait(0.2)
    at_parent, at_worker = parent.client(), Site(net, proxy.server).client()

    member.backend.propose([begin(0, Phase.FROZEN, member.tree.term)])
    net.wait_pinging(3, at_parent, at_worker)
    assert (worker.tree.migration.phase, at_worker.is_closed) == (Phase.FROZEN, False)
    member.backend.propose(
        [
            link_command(
                Command.LINK, member.tree.term << LINK_COUNT_BITS | 1, generation=member.tree.migration.generation
            )
        ]
    )
    net.wait_pinging(3, at_parent, at_worker)
    assert (worker.availability.follows, at_parent.is_closed, at_worker.is_closed) == (True, False, True)
    assert at_worker.session_id in member.tree.sessions


def test_only_a_member_and_its_workers_have_an_operator_token(net):
    def token_dirs(parent):
        worker = assemble_worker(parent.config, net.clock, feed, None, Hosting(Listeners(net.clock))).front_end
        return {parent.state.token_dir, worker.state.token_dir}

    feed = SimpleNamespace(connect=net._connect)
    member = net.server(PARENT, "member:2889").member
    assert token_dirs(member) == {member.config.data_dir}
    assert token_dirs(net.proxy("member:2889").member) == {None}
