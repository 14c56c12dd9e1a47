"""When edited configuration files change the membership. Pure.

A file that merely differs from the membership may be stale, so only an edit counts: a line that changed between two
starts of a member. An edit applies to the membership version that the member saw first after that start, and expires
with the next change. It changes only the edited lines. So restarts with unchanged files change nothing,
and the membership cannot flap. One edited file may be a mistake, so a majority of the voters has to agree.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import NamedTuple

from znoded.common.addresses import Address, is_wildcard, listener_key, with_port
from znoded.zab_raft.membership.server_lines import Member

#: Member number -> its line.
Members = Mapping[int, Member]


class FileReport(NamedTuple):
    """The members in one member's file, and the numbers whose lines were edited at membership version `version`."""

    members: Members
    edited: frozenset[int]
    version: int


def edited_numbers(before: Members, after: Members) -> frozenset[int]:
    """The numbers whose lines were added, removed or changed between two files."""
    return frozenset(number for number in {*before, *after} if _key(before.get(number)) != _key(after.get(number)))


def describes(line: Member | None, member: Member | None) -> bool:
    """Whether a line of a file fits a member. The line may omit the client address and have a wildcard for its host."""
    if line is None or member is None:
        return line is member
    return _key(_completed(line, member)) == _key(member)


def differences(file: Members, members: Members) -> list[int]:
    """The numbers on which a file disagrees with the membership."""
    return sorted(number for number in {*file, *members} if not describes(file.get(number), members.get(number)))


def decide(
    members: Members, voters: Collection[int], version: int, reports: Mapping[int, FileReport], moves_only: bool
) -> Members | None:
    """The membership that the files ask for, or None if they ask for no change.

    `voters` are the numbers of those that vote now, `reports` are by member number. With `moves_only` (reconfig is
    enabled, so files tend to lag) nothing but addresses changes, and only to where the members already listen.
    """
    edits = {
        number: report
        for number, report in sorted(reports.items())
        if number in voters and report.version == version and report.edited
    }
    wishes = {number: _wish(members, number, edits) for number in edits}
    wishes = {number: wish for number, wish in wishes.items() if edited_numbers(members, wish)}
    for wish in wishes.values():
        editors = {number for number, other in wishes.items() if not edited_numbers(wish, other)}
        # A member that was down during one change still has the right file for the change back.
        agreeing = editors | {
            number
            for number in reports.keys() - wishes.keys()
            if number in voters and not differences(reports[number].members, wish)
        }
        staying = wish.keys() & set(voters)
        # Two members cannot shrink to one by a majority: the one that leaves does not start with a file that omits it.
        only_removes = wish.keys() <= members.keys()
        is_halving = only_removes and editors == wishes.keys() == staying and 2 * len(editors) == len(voters)
        has_support = is_halving or (2 * len(agreeing) > len(voters) and 2 * len(editors) > len(staying))
        if has_support and (not moves_only or _have_moved(members, wish, reports)):
            return wish
    return _with_hosts(members, reports)


def _with_hosts(members: Members, reports: Mapping[int, FileReport]) -> Members | None:
    """A member that began alone may be 0.0.0.0 in the membership. Those that join later know its host."""
    named = {
        number: replace(line, client=line.client or member.client)
        for number, member in members.items()
        if is_wildcard(member.peer)
        for report in reports.values()
        if (line := report.members.get(number)) and not is_wildcard(line.peer) and describes(member, line)
    }
    return {**members, **named} if named else None


def _wish(members: Members, number: int, edits: Mapping[int, FileReport]) -> Members:
    """The membership with the edits of one member's file."""
    wish = dict(members)
    for edited, line in _edited_lines(members, number, edits):
        if line is None:
            wish.pop(edited, None)
        elif not describes(line, members.get(edited)):
            wish[edited] = line
    return wish


def _edited_lines(
    members: Members, number: int, edits: Mapping[int, FileReport]
) -> Iterator[tuple[int, Member | None]]:
    """A member that calls itself 0.0.0.0 takes its host from another edited file, or else keeps it."""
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


def _have_moved(members: Members, wish: Members, reports: Mapping[int, FileReport]) -> bool:
    return all(
        number in members
        and number in wish
        and members[number].role is wish[number].role
        and number in reports
        and describes(reports[number].members.get(number), wish[number])
        for number in edited_numbers(members, wish)
    )


def _completed(line: Member, member: Member) -> Member:
    """The line, with what it leaves open taken from the member."""
    peer = with_port(member.peer, Address.parse(line.peer).port) if is_wildcard(line.peer) else line.peer
    return replace(line, peer=peer, client=line.client or member.client)


def _key(member: Member | None) -> object:
    """What counts of a line: not the election port, which is unused, nor how an address is spelled."""
    if member is None:
        return None
    client = listener_key(member.client, member.peer) if is_wildcard(member.client) else member.client.lower()
    return member.peer.lower(), client, member.role
