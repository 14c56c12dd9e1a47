"""Members that share a tree and hear each other's notes, without Raft. The first leads, and has the link."""

from types import SimpleNamespace

from twisted.internet.defer import ensureDeferred
from twisted.internet.task import Clock

from tests.support.inline_reactor import result_of
from znoded.migrate.checks.old_ports import PortScan
from znoded.migrate.checks.survey import Survey
from znoded.migrate.live.link import Stage
from znoded.tree.migration.commands import note
from znoded.tree.migration.state import Migration, Phase
from znoded.tree.sessions import Session, next_attach
from znoded.tree.tree import Tree

NOW_MS = 70_000


class Member:
    """It is the state, the availability, the replica and the old ports of its own survey."""

    serving = reaches_leader = True
    standalone = False
    servers, listed = ("a server",), ("an address",)

    def __init__(self, cluster, number, follower):
        self.cluster, self.tree, self.leads, self.follower = cluster, cluster.tree, not cluster.members, follower
        self.number, self.config, self.membership = number, SimpleNamespace(member=number), cluster
        self.admission, self.sessions, self.notes, self.sight, self.proposed = [], {}, [], PortScan(), []
        self.survey = Survey(self, self, self, notes=self.notes, reactor=cluster.clock, follower=follower, ports=self)

    def monotonic_ms(self):
        return NOW_MS

    async def scan(self):
        return self.sight

    def propose(self, commands):
        for command in commands:
            self.proposed.append(command[len(note(0, b"")) :])
            self.cluster.clock.callLater(0, self.cluster.apply, self.proposed[-1])


class Members:
    """`moved` has what ZooKeeper says of a session, and `queried` the sessions that it was asked about."""

    def __init__(self):
        self.clock, self.tree, self.members, self.moved, self.queried = Clock(), Tree(), {}, {}, []
        self.tree.migration = Migration(Phase.FOLLOWING, is_up=True)
        self.link = SimpleNamespace(stage=Stage.UP, backlog=17, snapshot_bytes=4321, check_moved=self._ask_owner)
        rehearsal = SimpleNamespace(report=lambda: {"notes": []})
        for raft_id, number in enumerate((101, 102, 103), 1):
            follower = SimpleNamespace(link=self.link, address="zk:2888", problem="slow", rehearsal=rehearsal)
            self.members[raft_id] = Member(self, number, follower if number < 103 else None)
        self.leader, self.asker, self.third = self._all = list(self.members.values())

    def _ask_owner(self, session_id, then):
        self.queried.append(session_id)
        if session_id in self.moved:
            self.clock.callLater(0.25 * len(self.queried), then, self.moved[session_id])

    def apply(self, payload):
        for member in self._all:
            for hear in member.notes:
                hear(payload)

    def session(self, session_id, address="", sequence=3, last_at=102, silent_ms=0):
        attach = next_attach(0, last_at, 5)
        session = self.tree.sessions[session_id] = Session(session_id, 8000, b"", attach, sequence)
        for member in self._all:
            member.sessions[session_id] = SimpleNamespace(
                session_id=session_id, address=address, attach=attach, timeout_ms=8000, contact_ms=NOW_MS - silent_ms
            )
        return session

    def survey(self, takes_s=0.0):
        """The result of a survey by a member that does not lead."""
        surveyed, start_s = ensureDeferred(self.asker.survey.run()), self.clock.seconds()
        self.clock.advance(0)
        while not surveyed.called and self.clock.getDelayedCalls():
            self.clock.advance(0.25)
        result = result_of(surveyed)
        assert self.clock.seconds() - start_s == takes_s
        return result
