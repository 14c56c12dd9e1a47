"""A real standalone server on simulated time, with its log in memory."""

from twisted.internet.testing import MemoryReactor

from tests.methods.simulation.world import Process, ProcessReactor
from tests.server.harness import HandReplica
from znoded.config import parse
from znoded.daemon.member import assemble_member
from znoded.net.reactor.interface import wall_ms
from znoded.tree.proposals import expire_session

COMMIT_S = 0.001
MIN_TIMEOUT_S, MAX_TIMEOUT_S = 2, 30
LIMITS = {
    "connections_per_address": 0,
    "session_timeout_min_ms": 1000 * MIN_TIMEOUT_S,
    "session_timeout_max_ms": 1000 * MAX_TIMEOUT_S,
}


class Reactor(ProcessReactor):
    def listenTCP(self, *arguments):
        return MemoryReactor().listenTCP(*arguments)

    def advance(self, _seconds):
        """Do nothing: the world runs what a commit has scheduled."""


class Server(Process):
    """`keys` override the configuration."""

    def __init__(self, world, **keys):
        super().__init__(world, "server", 1.0, 0.0, self._commit_soon)
        self.log = []
        self.on_commit = lambda: None
        self._is_committing = False
        member = assemble_member(parse({"limits": LIMITS}, keys), Reactor(self, lambda: None), HandReplica)
        self.front_end = member.server.front_end
        self._replica = self.front_end.backend
        self.tree = self.front_end.tree
        member.start()
        self._commit()

    def children(self, path):
        """Return the paths of a znode's children, by their sequence numbers."""
        paths = [each.decode() for each in self.tree.nodes if each.rpartition(b"/")[0] == path.encode()]
        return sorted(paths, key=lambda each: each[-10:])

    def expire(self, session_id):
        """End a session now, as if its time were up."""
        (live,) = (each for each in self.front_end.sessions if each.session_id == session_id)
        self._replica.propose([expire_session(wall_ms(), session_id, live.attach, self._replica.term)])
        self._commit()

    def set_read_only(self, is_read_only):
        """Do what a member does when it has lost its leader, or found one again."""
        self.front_end.availability.is_cut_off = is_read_only
        self.run(lambda: self.front_end.admission.abort(lambda connection: connection.is_read_only != is_read_only))

    def begin_term(self):
        """Do what a new leader does."""
        self._replica.term += 1
        self._replica.propose(self._replica.application.leader.lead(self._replica.term))

    def _commit_soon(self):
        if self._replica.collected and not self._is_committing:
            self._is_committing = True
            self.at(COMMIT_S, self._commit, "commit")

    def _commit(self):
        self._is_committing = False
        if self._replica.collected:
            self.log += self._replica.collected
            self._replica.commit()
            self.on_commit()
