"""Decides which machines a roll-out claims, so that no two roll-outs take voters out of service at the same time.

A run claims the machines in its --limit, and, if a member is among them, each other member that answers. Taking a vote
away is safe if those are a quorum of the voters. Any two quorums share a machine, and a machine has one holder
(`znoded.deploy.installer.claims`).
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from znoded.deploy.installer.facts import Claim, InstallError
from znoded.deploy.planner.state import Membership, State, is_quorum, voters_of
from znoded.deploy.planner.steps import Action, Step, step_for

_MEMBER_CHANGES = (Action.ADD, Action.REPLACE, Action.REMOVE)


def check_free(name: str, claim: Claim, run: str, advice: str = "") -> None:
    """Raise InstallError if a roll-out other than `run` is at work on the machine of the server `name`."""
    if claim.is_busy_for(run):
        raise InstallError(f"Another roll-out is under way on {name}. Run this again when it has ended.{advice}")


def outside_limit(state: State, cluster_id: str) -> dict[str, Claim]:
    """Return the last claims on this cluster's members outside --limit, by name. Raises InstallError if one is busy."""
    if not state.selects_a_member:
        return {}
    found = {each.name: each.claim for each in state.peeks if cluster_id and each.cluster_id == cluster_id}
    if state.force:
        return {name: claim for name, claim in found.items() if not claim.is_busy_for(state.run)}
    for name, claim in found.items():
        check_free(name, claim, state.run, " If an installer hangs there, -e force=true goes on without that machine.")
    return found


def check_quorum(state: State, live: Membership, outside: Collection[str], steps: Sequence[Step]) -> None:
    """Raise InstallError if `steps` take a vote away, and the limit and `outside` lack a quorum of the voters.

    The voters after the roll-out count too, since another run may begin when the membership has changed.
    """
    if state.force:
        return
    members = {each.number: each for each in state.servers if each.is_member}
    held = {number for number, each in members.items() if each.is_selected or each.name in outside}
    before = voters_of(live)
    after = {n for n, each in members.items() if (each.is_voter if each.is_selected else n in before)}
    if all(is_quorum(len(held & voters), len(voters)) for voters in (before, after)):
        return
    restarted = {members[number].name for number in before | after}
    changed = {members[number].name for number in before if live[number].is_up}
    for step in steps:
        at_risk = restarted if step.action is Action.RESTART else changed if step.action in _MEMBER_CHANGES else set()
        if at_risk.intersection(step.servers):
            missing = ", ".join(members[number].name for number in sorted((before | after) - held))
            raise InstallError(
                f"To {step}, this run must claim a quorum of the voters, so that no other run stops one meanwhile. It "
                f"could not claim {missing}, which needs ssh and sudo there. Get that access, or leave out --limit. If "
                "no other roll-out can be under way, give -e force=true."
            )


def with_claims(state: State, claims: Mapping[str, Claim], steps: Sequence[Step]) -> Iterator[Step]:
    """Yield `steps`, with CLAIM steps added that reserve the machines in `claims`, which has their last claims.

    One machine is claimed before the rest, so that of two concurrent roll-outs, one fails there and the other gets all
    machines. A step verifies only the claim on its own machine, and a claim expires during a long wait. So the claims
    on the members are repeated directly before each restart and each change of membership.
    """
    servers = [each for each in state.servers if each.name in claims]
    unclaimed = [each.name for each in servers if claims[each.name].run != state.run]
    yield from step_for(Action.CLAIM, unclaimed[:1]) + step_for(Action.CLAIM, unclaimed[1:])
    members = [each.name for each in servers if each.is_member]
    for step in steps:
        if step.action is Action.UNINSTALL:
            members = [name for name in members if name not in step.servers]
        if step.action in (Action.RESTART, *_MEMBER_CHANGES):
            yield from step_for(Action.CLAIM, members)
        yield step
