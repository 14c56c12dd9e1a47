"""The commands on the other machines, as one `znoded migrate run` sees them."""

from __future__ import annotations

from znoded.migrate.in_place import rendezvous
from znoded.migrate.in_place.edits import LOOPBACK
from znoded.migrate.in_place.plan import Plan
from znoded.migrate.in_place.ports import candidates


class Peers:
    """The other machines. `offers` is empty until the machines have met."""

    def __init__(self, plan: Plan, offers: dict[int, rendezvous.Offer]) -> None:
        self._plan, self.offers = plan, offers
        self.others = [server for server in plan.servers if server != plan.server]
        #: What this machine tells the others.
        self.claims_restart = False

    def ask(self, server: int) -> rendezvous.Answer | None:
        """The answer of a server's machine; None if the command does not run there."""
        plan, known = self._plan, self.offers.get(server)
        for ports in candidates(plan.first_port, plan.servers, server):
            if known is None or known.peer_port == ports.peer:
                answer = rendezvous.ask(plan.offer.host_of(server) or LOOPBACK, ports.rendezvous)
                if answer and (answer.offer.server, answer.offer.ensemble) == (server, plan.offer.ensemble):
                    return answer
        return None

    def claim_restart(self) -> list[int]:
        """The servers that also claim to restart their members. If none, no other does until the claim is dropped.

        Each claims before it looks, so of two at least one sees the other. The higher number gives way. The board
        cannot give this turn: it is gone after `finish`.
        """
        self.claims_restart = True
        rivals = [server for server in self.others if (answer := self.ask(server)) and answer.claims_restart]
        self.claims_restart = all(server > self._plan.server for server in rivals)
        return rivals
