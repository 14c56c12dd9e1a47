"""Sample members and memberships, and a Hypothesis strategy for members."""

from __future__ import annotations

from hypothesis import strategies as st

from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.server_lines import Member, Role

ports = st.integers(1, 65535)
hosts = st.one_of(
    st.from_regex(r"[0-9A-Za-z]([0-9A-Za-z-]{0,20}[0-9A-Za-z])?(\.[0-9A-Za-z]{1,9}){0,3}", fullmatch=True),
    st.ip_addresses(v=4).map(str),
    st.ip_addresses(v=6).map(lambda host: f"[{host}]"),
)
addresses = st.builds("{}:{}".format, hosts, ports)

members = st.builds(
    Member, st.integers(1, 254), addresses, addresses | st.just(""), st.sampled_from(Role), st.integers(0, 65535)
).filter(lambda member: not member.peer.endswith(f":{member.election_port}"))


def member(number: int, role: Role = Role.VOTER, host: str = "") -> Member:
    host = host or f"host{number}"
    return Member(number, f"{host}:2888", f"{host}:2181", role)


THREE = Membership.initial([member(3), member(1), member(2)])
