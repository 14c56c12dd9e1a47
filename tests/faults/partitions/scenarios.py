"""The faults. A role is given when the cluster has started: `leader`, `follower`, `third` or `proxy`."""

from __future__ import annotations

from typing import NamedTuple

from tests.faults.partitions.cluster import PEER_PORT

ROLES = ("leader", "follower", "third", "proxy")
LARGE = "meta length > 1400"

#: The roles that packets come from, those that they go to, and an nftables expression.
Rule = tuple[tuple[str, ...], tuple[str, ...], str]


class Scenario(NamedTuple):
    """The fault lasts until writes go on, the clients of `stranded` have lost their locks, and `message` appears.

    `message` is a role and a text that must appear in its log or its /readyz.
    """

    text: str
    rules: list[Rule]
    stranded: str = ""
    message: tuple[str, str] | None = None


def _others(role: str) -> tuple[str, ...]:
    return tuple(each for each in ROLES if each != role)


def _sent_by(role: str, match: str = "") -> list[Rule]:
    return [((role,), _others(role), match)]


def _sent_to(role: str, match: str = "") -> list[Rule]:
    return [(_others(role), (role,), match)]


def _around(role: str, match: str = "") -> list[Rule]:
    return _sent_by(role, match) + _sent_to(role, match)


SCENARIOS = {
    "loss": Scenario(
        "20 % of all packets between servers are lost",
        [(ROLES, ROLES, "numgen random mod 5 == 0")],
        message=("leader", "packet loss to member"),
    ),
    "leader-loss": Scenario(
        "half of the packets from and to the leader are lost", _around("leader", "numgen random mod 2 == 0")
    ),
    "leader-cut": Scenario(
        "the leader is cut off", _around("leader"), "leader", ("follower", "lost the connection to member")
    ),
    "follower-cut": Scenario("a follower is cut off", _around("follower"), "follower"),
    "proxy-cut": Scenario("the proxy is cut off", _around("proxy"), "proxy"),
    "bridge": Scenario(
        "the leader and one follower cannot reach each other",
        [(("leader",), ("follower",), ""), (("follower",), ("leader",), "")],
    ),
    "leader-port-out": Scenario(
        "the leader cannot connect to the others", _sent_by("leader", f"tcp dport {PEER_PORT}"), "leader"
    ),
    "follower-port-out": Scenario(
        "a follower cannot connect to the others", _sent_by("follower", f"tcp dport {PEER_PORT}"), "follower"
    ),
    "follower-port-in": Scenario(
        "nobody can connect to a follower",
        _sent_to("follower", f"tcp dport {PEER_PORT}"),
        "follower",
        ("follower", "one-way link"),
    ),
    "mtu-leader": Scenario(
        "large packets from and to the leader are lost", _around("leader", LARGE), "leader", ("leader", "the MTU")
    ),
    "mtu-follower-in": Scenario("large packets to a follower are lost", _sent_to("follower", LARGE), "follower"),
    "mtu-follower-out": Scenario(
        "large packets from a follower are lost",
        _sent_by("follower", LARGE),
        "follower",
        ("follower", "check the link to it"),
    ),
}
