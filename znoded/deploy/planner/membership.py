"""Orders the changes of membership in a roll-out, so that each leaves a quorum."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from znoded.common.addresses import host_of
from znoded.deploy.installer.facts import InstallError, Member, member_lists_in
from znoded.deploy.planner.state import LiveMember, Membership, OrderError, Server, State, is_quorum, voters_of
from znoded.deploy.planner.steps import Action, Step


def matches_line(member: LiveMember | None, line: Member) -> bool:
    """Return whether a live member matches its `line` in cluster.toml. An omitted client address matches any."""
    if member is None:
        return False
    return (member.line.peer, member.line.role) == (line.peer, line.role) and line.client in ("", member.line.client)


def is_other_machine(server: Server, member: LiveMember) -> bool:
    """Return whether `server` is a different machine that replaces `member`, not the same one at a new address.

    Its peer address must differ from the member's, and its data, if any, must be obsolete. Data is obsolete if `server`
    does not serve while the member is up at another address than the one that `server` was installed with.
    """
    was_replaced = member.is_up and not server.serves and member.line.peer != server.installed.peer
    return member.line.peer != server.wanted.peer and (was_replaced or not server.has_tree)


def forecast(state: State) -> Membership:
    """Guess the cluster's membership from its configuration files. Used when no leader can be asked for it."""
    installed = [each.installed.members for each in state.members if each.machine and each.machine.cluster_id]
    lines = next(filter(None, installed), [each.line for each in state.members if each.line])
    unretired = {each.number for each in state.servers if each.is_member}
    return {each.number: LiveMember(each) for each in lines if each.number in unretired}


def check_manual_changes(state: State, live: Membership) -> None:
    """Raise InstallError if the roll-out would undo a manual change made with `znoded members`."""
    known = [each for each in state.servers if each.is_member and each.number in live]
    if not any(each.machine for each in state.members):  # then no installer can detect a stale cluster directory
        known = [each for each in known if not each.is_deleted or host_of(live[each.number].line.peer) in each.hosts]
    if unlisted := live.keys() - {each.number for each in known}:
        number = min(unlisted)
        raise InstallError(
            f"The cluster has member-{number} at {live[number].line.peer}, which cluster.toml does not list. Add its "
            f"line, or run `znoded members remove {number}`."
        )
    for server in state.members:
        if server.line and server.has_tree and server.number not in live and not _was_deleted(server.number, state):
            raise InstallError(
                f"{server.name} has data, but is not in the cluster. Delete its line from cluster.toml, or run "
                f"`znoded members add server.{server.number}={server.line.peer}`."
            )


def _was_deleted(number: int, state: State) -> bool:
    """Return whether member `number` was missing from cluster.toml during an earlier, unfinished roll-out."""
    for server in state.members:
        if server.machine and any(each.number == number for each in server.installed.members):
            installed = server.machine.installed.history[:-1] if server.machine.installed else ()
            lists = member_lists_in(line for line in server.machine.bundle.history if line not in installed)
            if any(number not in {each.number for each in members} for members in lists):
                return True
    return False


def change_members(
    state: State, live: Membership, started: Collection[str], moving: Collection[str]
) -> tuple[list[Step], set[int]]:
    """Return the steps that take the `live` membership to that of cluster.toml, and the voters after them.

    `started` names the servers that earlier steps start. `moving` names those whose address changes only later, at
    their restart. Raises OrderError if a step would leave no quorum.
    """
    voters = voters_of(live)
    up = {number for number, each in live.items() if each.is_up}
    steps: list[Step] = []

    def order(change: tuple[Server, Action]) -> tuple[bool, bool, bool]:
        """Sort changes that remove a vote last. Within each group: down members first, and then replacements first."""
        server, action = change
        return _removes_vote(server, action), server.number in up, action is not Action.REPLACE

    for server, action in sorted(_changes(state, live, started, moving), key=order):
        if _removes_vote(server, action):
            voters.discard(server.number)
            _check_quorum(server, voters, up)
        steps.append(Step(action, (server.name,)))
        if action in (Action.ADD, Action.REPLACE):
            steps.append(Step(Action.WAIT_ROLE, (server.name,)))
        if server.is_voter:
            voters.add(server.number)
            up.add(server.number)
    return steps, voters | {each.number for each in state.members if each.name in moving and each.is_voter}


def _changes(
    state: State, live: Membership, started: Collection[str], moving: Collection[str]
) -> Iterator[tuple[Server, Action]]:
    for server in state.servers:
        if not server.is_member or not server.is_selected or server.name in moving:
            continue
        member = live.get(server.number)
        if server.line is None:
            if member:
                yield server, Action.REMOVE
        elif member and is_other_machine(server, member):
            yield server, Action.REPLACE
        elif not matches_line(member, server.line):
            yield server, Action.ADD
        elif server.name in started or not live[server.number].has_role:
            yield server, Action.WAIT_ROLE


def _removes_vote(server: Server, action: Action) -> bool:
    return action is Action.REPLACE or not server.is_voter


def _check_quorum(leaving: Server, voters: set[int], up: set[int]) -> None:
    if not is_quorum(len(voters & up), len(voters)):
        down = ", ".join(f"member-{number}" for number in sorted(voters - up))
        remedy = f"First repair or delete {down}" if down else "First add a voter, in a roll-out of its own"
        raise OrderError(f"The cluster would have no quorum without {leaving.name}. {remedy}, and leave out --limit.")
