"""Decides when edits to the members' configuration files change the membership. Pure.

A file that merely differs from the membership may be stale, so only an edit counts: a line that changed between two
starts of a member. An edit is valid only until the membership next changes, and only the edited lines are applied. So
restarts with unchanged files change nothing, and the membership cannot flap. One edited file may be a mistake, so a
majority of the voters has to agree.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import NamedTuple

from znoded.common.addresses import Address, is_wildcard, listener_key, with_port
from znoded.zab_raft.membership.server_lines import Member

#: Member number -> its parsed `server.N` line.
Members = Mapping[int, Member]


class FileReport(NamedTuple):
    """What a member tells the leader about the `server.N` lines in its configuration file.

    `edited` has the N of each line that the operator changed. The edits count only while the membership has `version`.
    """

    members: Members
    edited: frozenset[int]
    version: int


def edited_numbers(before: Members, after: Members) -> frozenset[int]:
    """Return the member numbers whose lines were added, removed or changed between two member lists."""
    return frozenset(number for number in {*before, *after} if _key(before.get(number)) != _key(after.get(number)))


def describes(line: Member | None, member: Member | None) -> bool:
    """Return whether a `server.N` line matches a member, apart from omitted addresses. None matches only None."""
    if line is None or member is None:
        return line is member
    return _key(_completed(line, member)) == _key(member)


def differences(file: Members, members: Members) -> list[int]:
    """Return the member numbers for which a configuration file differs from the membership."""
    return sorted(number for number in {*file, *members} if not describes(file.get(number), members.get(number)))


def decide(
    members: Members, voters: Collection[int], version: int, reports: Mapping[int, FileReport], moves_only: bool
) -> Members | None:
    """Return the new membership that a majority of the voters' edited configuration files ask for, or None.

    `voters` and the keys of `reports` are member numbers. Only edits made at the membership's current `version` count.
    `moves_only` (set if reconfig is on, when files tend to be stale) allows only new addresses that are already in use.
    """
    edits = {
        number: report
        for number, report in sorted(reports.items())
        if number in voters and report.version == version and report.edited
    }
    targets = {number: _apply_edits(members, number, edits) for number in edits}
    targets = {number: target for number, target in targets.items() if edited_numbers(members, target)}
    for target in targets.values():
        editors = {number for number, other in targets.items() if not edited_numbers(target, other)}
        # Unedited files that match count too: a member that was down during a change has the right file to undo it.
        agreeing = editors | {
            number
            for number in reports.keys() - targets.keys()
            if number in voters and not differences(reports[number].members, target)
        }
        staying = target.keys() & set(voters)
        # Shrinking from two members to one never has a majority: a member does not start with a file that omits it.
        only_removes = target.keys() <= members.keys()
        is_halving = only_removes and editors == targets.keys() == staying and 2 * len(editors) == len(voters)
        has_support = is_halving or (2 * len(agreeing) > len(voters) and 2 * len(editors) > len(staying))
        if has_support and (not moves_only or _have_moved(members, target, reports)):
            return target
    return _with_hosts(members, reports)


def _with_hosts(members: Members, reports: Mapping[int, FileReport]) -> Members | None:
    """Replace wildcard hosts in the membership with real ones from members' configuration files. None if unchanged.

    A member that started alone may be recorded as 0.0.0.0, while members that join later know its host.
    """
    named = {
        number: replace(line, client=line.client or member.client)
        for number, member in members.items()
        if is_wildcard(member.peer)
        for report in reports.values()
        if (line := report.members.get(number)) and not is_wildcard(line.peer) and describes(member, line)
    }
    return {**members, **named} if named else None


def _apply_edits(members: Members, number: int, edits: Mapping[int, FileReport]) -> Members:
    """Return `members` with the lines that were edited in member `number`'s configuration file, `edits[number]`."""
    target = dict(members)
    for edited, line in _edited_lines(members, number, edits):
        if line is None:
            target.pop(edited, None)
        elif not describes(line, members.get(edited)):
            target[edited] = line
    return target


def _edited_lines(
    members: Members, number: int, edits: Mapping[int, FileReport]
) -> Iterator[tuple[int, Member | None]]:
    """Yield (member number, its new address and role, or None if removed) for each edit in member `number`'s file.

    If the file gives its own host as 0.0.0.0, the real one comes from another member's edit, or else the membership.
    """
    report = edits[number]
    own = report.members.get(number)
    if own is None or not is_wildcard(own.peer):
        yield from ((edited, report.members.get(edited)) for edited in report.edited)
        return
    yield from ((edited, report.members.get(edited)) for edited in report.edited - {number})
    named = (other.members.get(number) for other in edits.values() if other is not report and number in other.edited)
    if line := next((line for line in named if describes(own, line)), None):
        yield number, line
    elif number in report.edited:
        yield number, _completed(own, members[number])


def _have_moved(members: Members, target: Members, reports: Mapping[int, FileReport]) -> bool:
    return all(
        number in members
        and number in target
        and members[number].role is target[number].role
        and number in reports
        and describes(reports[number].members.get(number), target[number])
        for number in edited_numbers(members, target)
    )


def _completed(line: Member, member: Member) -> Member:
    """Fill the gaps in `line` from `member`: the host if it is a wildcard, and the client address if it is missing."""
    peer = with_port(member.peer, Address.parse(line.peer).port) if is_wildcard(line.peer) else line.peer
    return replace(line, peer=peer, client=line.client or member.client)


def _key(member: Member | None) -> object:
    """Return a key for comparing server lines, which ignores the unused election port and the spelling of addresses."""
    if member is None:
        return None
    client = listener_key(member.client, member.peer) if is_wildcard(member.client) else member.client.lower()
    return member.peer.lower(), client, member.role
