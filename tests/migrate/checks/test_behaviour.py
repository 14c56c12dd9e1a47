"""What ZooKeeper is seen to refuse at a client port, and how that is compared with a member's configuration."""

from dataclasses import astuple, dataclass, field

import pytest

from tests.jute.factory import frame, i4, i8, string
from tests.support.inline_reactor import result_of
from tests.support.naming import Naming
from znoded.config import parse
from znoded.jute.errors import ErrorCode
from znoded.jute.frames import FrameSplitter
from znoded.jute.ops import Op
from znoded.jute.primitives import Reader
from znoded.jute.records import ConnectRequest
from znoded.migrate.checks.behaviour import Behaviour, mismatches, probe_behaviour
from znoded.migrate.checks.named import Check

ADDRESS, SIZE, DEFAULT_SIZE, MAX_SIZE = "old1:2181", 5000, 0xFFFFF, (14 << 20) - 8192
WORDS = dict.fromkeys(("conf", "cons", "envi", "stat", "wchs"), False) | {"mntr": True, "ruok": True}
SIZES = {SIZE: True, SIZE + 1: False}
WELCOME = frame(i4(0), i4(4000), i8(9), string(bytes(16)), b"\0")


@dataclass
class Port:
    """A prober with one ZooKeeper behind it. `faults` replace its answers, by the number of the connection."""

    is_tls: bool = False
    max_bytes: int = SIZE
    login_error: int = 0
    faults: dict = field(default_factory=dict)
    connections: int = 0
    sessions: set = field(default_factory=set)

    async def query(self, request, address, is_tls):
        assert (address, is_tls) == (ADDRESS, self.is_tls)
        self.connections += 1
        if self.connections in self.faults:
            return self.faults[self.connections]
        if len(request) == 4:
            return b"fine" if (WORDS | {"srvr": True})[request.decode()] else b"it is not in the whitelist.\n"
        handshake, *requests = FrameSplitter(1 << 20).feed(request)
        _, seen_zxid, _, session, *_ = astuple(ConnectRequest.decode(Reader(handshake[:45])))
        assert not seen_zxid
        if not session:
            assert [each[4:] for each in requests] == [i4(Op.CLOSE_SESSION)]
            return WELCOME + frame(i4(1), i8(7), i4(self.login_error))
        assert session not in self.sessions
        assert 0 < session < 1 << 40, "a client could have this session"
        self.sessions.add(session)
        return WELCOME if len(handshake) <= self.max_bytes else b""


def test_a_port_shows_only_what_it_does_for_certain():
    config, always = parse({"limits": {"frame_bytes": SIZE}}), range(99)
    for port, expected in [
        (Port(), Behaviour(None, None, None, SIZES, WORDS)),
        (Port(max_bytes=SIZE - 1), Behaviour(sizes=dict.fromkeys(SIZES, False), words=WORDS)),
        (Port(max_bytes=SIZE + 1), Behaviour(sizes=dict.fromkeys(SIZES, True), words=WORDS)),
        (Port(faults={len(WORDS) + 1: b""}), Behaviour(sizes=SIZES, words=WORDS)),
        (Port(faults={len(WORDS) + 1: None}), Behaviour(sizes={SIZE + 1: False}, words=WORDS)),
        (Port(faults=dict.fromkeys(always, b"")), Behaviour()),
        (Port(True), Behaviour(False, False, None, SIZES, WORDS)),
        (Port(True, login_error=ErrorCode.SESSION_CLOSED_REQUIRE_AUTH), Behaviour(True, False, None, SIZES, WORDS)),
        (Port(True, faults={2: WELCOME}), Behaviour(None, False, None, SIZES, WORDS)),
        (Port(True, faults={2: None}), Behaviour(None, False, None, SIZES, WORDS)),
        (Port(True, faults={1: b""}), Behaviour(requires_certificate=True)),
        (Port(True, faults=dict.fromkeys(always)), Behaviour()),
    ]:
        assert result_of(probe_behaviour(port, ADDRESS, port.is_tls, config)) == expected, port


def test_each_rule_of_access_has_to_be_the_same_at_both_sides(pem_files):
    def tls(client_auth):
        return {"client": {"tls": pem_files | {"listen": ["tcp:2281"], "client_auth": client_auth}}}

    login, acls = ("requires_login", Check.LOGINS, "auth.require"), ("skips_acls", Check.LOGINS, "auth.skip_acl")
    certificate = "requires_certificate", Check.TLS, "client.tls.client_auth"
    for (name, check, key), table, ours in [
        (login, {}, False),
        (login, {"auth": {"require": ["digest"]}}, True),
        (login, {"auth": {"require": ["digest", "ip"]}}, False),
        (acls, {}, False),
        (acls, {"auth": {"skip_acl": True}}, True),
        (certificate, {}, True),
        (certificate, tls("need"), True),
        (certificate, tls("want"), False),
    ]:
        theirs = {"zk4": not ours, "zk3": ours, "zk2": None, "zk1": not ours}
        found = list(mismatches({place: Behaviour(**{name: each}) for place, each in theirs.items()}, parse(table)))
        assert found == [(check, Naming("zk1", "zk4", key, "java.env", without=["zk2", "zk3"]))], table
        assert (found[0].text == Naming("not")) == ours


@pytest.mark.parametrize(
    ("ours", "theirs", "remedy"),
    [
        (SIZE, SIZE + 1, "raise"),
        (SIZE, SIZE - 1, None),
        (DEFAULT_SIZE, DEFAULT_SIZE, None),
        (DEFAULT_SIZE, DEFAULT_SIZE - 1, "lower"),
        (MAX_SIZE - 1, 1 << 30, "raise"),
        (MAX_SIZE, 1 << 30, None),
    ],
)
def test_a_member_takes_larger_requests_only_by_choice_and_smaller_ones_only_if_it_must(ours, theirs, remedy):
    seen = Behaviour(sizes={size: size <= theirs for size in (ours, ours + 1)})
    found = list(mismatches({"zk": seen}, parse({"limits": {"frame_bytes": ours}})))
    assert found == [(Check.MAX_BUFFER, Naming(ours, remedy, "limits.frame_bytes"))] * bool(remedy)


def test_a_word_that_is_lost_fails_unless_zookeeper_answers_all_and_one_that_is_gained_is_a_note():
    def compared(words, *allowed):
        return list(mismatches({"zk": Behaviour(words=words)}, parse({"words": {"allow": list(allowed)}})))

    assert compared(WORDS, "mntr", "ruok") == compared(dict.fromkeys(WORDS, True), "ruok") == []
    assert compared(WORDS, "*") == [Naming("zk", "conf", "wchs", without=["mntr"])]
    assert compared(WORDS, "ruok", "envi") == [
        (Check.SETTINGS, Naming("mntr", "words.allow", without=["ruok", "envi"])),
        Naming("envi", without=["ruok", "mntr", "conf"]),
    ]
