"""The wire formats of 0.9. The literals are what that release's own code produces."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from znoded.common.feature_level import CURRENT, Level
from znoded.common.session_reports import Activity, encode_addresses
from znoded.config.inherited import ports_in
from znoded.config.reach import OPEN, PortAccess, Reach
from znoded.zab_raft.causes import Cause, Reason
from znoded.zab_raft.peers import handshake, release_0_9
from znoded.zab_raft.peers.bootstrap import UNUSED, Blocked, Denied, Empty, JoinRequest, Seeded, SeedMark, Welcome
from znoded.zab_raft.peers.gate import not_joined
from znoded.zab_raft.peers.handshake import Hello, Mistrusted, Purpose, Refused
from znoded.zab_raft.peers.identity import Identity
from znoded.zab_raft.peers.join_wire import Lines, Query
from znoded.zab_raft.peers.levels import Levels, Versions
from znoded.zab_raft.peers.release_0_9 import Accepting, Dialling
from znoded.zab_raft.peers.wire import FrameKind

OLD = Versions(6, 6, 5, (0, 9, 0), b"p" * 6)
NEW = Levels().versions._replace(required=6)
DIALLER, ACCEPTOR = Identity(b"c" * 16, 1, 2, b"i" * 16), Identity(b"c" * 16, 3, 4, b"j" * 16)
HEAD = b"znoded peer\n\0\1"
FORMAT = release_0_9._FORMAT


def shake(diallers, acceptors, accepting_type=Accepting):
    """Return both ends after the proofs, and all that they have sent."""
    dialling = Dialling(Hello(Purpose.FRAMES, DIALLER, 3, "a:1", diallers, b"n" * 32), b"secret")
    accepting, sent = accepting_type(b"m" * 32, b"secret"), []
    while not sent or dialling.starts_over(accepting.reply):
        hello = accepting.receive_hello(dialling.hello, ACCEPTOR, acceptors)
        sent += dialling.hello, accepting.reply
    assert dialling.receive_reply(accepting.reply) == ACCEPTOR
    accepting.receive_proof(dialling.proof)
    assert (hello.versions, dialling.versions) == (diallers, acceptors)
    return dialling, accepting, [*sent, dialling.proof]


def test_the_handshake():
    *_, sent = shake(OLD, OLD._replace(process=b"q" * 6))
    levels = b"\xd2levels\0\6\6\0\t\0\5"
    hello = b"\1" + b"c" * 16 + bytes.fromhex("00000001 0000000000000002") + b"i" * 16 + b"\1\0\0\0\3\0\0\0\3a:1"
    reply = b"\2" + b"c" * 16 + bytes.fromhex("00000003 0000000000000004") + b"j" * 16
    acceptors_proof = bytes.fromhex("a223fddea92f047f0ebaa5fc774450b714fae55b4c35a24a63adb7af580b99d8")
    diallers_proof = bytes.fromhex("fefafab2bf269535f2397f7a5689534617d1bb9eb65c17c5f55fd4c64870b14c")
    assert sent == [
        HEAD + hello + levels + b"p" * 6 + b"n" * 12,
        HEAD + reply + levels + b"q" * 6 + b"m" * 12 + acceptors_proof,
        HEAD + b"\3" + diallers_proof,
    ]
    assert (FORMAT.verdict(), FORMAT.verdict("no")) == (HEAD + b"\4", HEAD + b"\4no")


@pytest.mark.parametrize(
    ("diallers", "acceptors", "formats"),
    [
        (OLD, NEW, [1, 1, 1]),
        (NEW, OLD, [1, 1, 1]),
        (NEW, NEW, [1, 2, 2, 2, 2]),
        (NEW._replace(required=CURRENT), NEW, [2, 2, 2]),
    ],
)
def test_only_a_peer_of_0_9_is_talked_to_in_its_format(diallers, acceptors, formats):
    dialling, accepting, sent = shake(diallers, acceptors)
    assert [each[len(HEAD) - 1] for each in sent] == formats
    assert dialling.format.number == accepting.format.number == formats[-1]


def test_a_release_without_this_module_is_reached_below_level_7():
    dialling, *_ = shake(NEW, NEW, handshake.Accepting)
    assert dialling.format.number == 2


def test_a_member_at_level_7_names_the_release_of_a_peer_that_refuses_its_hello():
    dialling = Dialling(Hello(Purpose.FRAMES, DIALLER, 3, "a:1", NEW._replace(required=CURRENT), b"n" * 32), b"")
    with pytest.raises(Mistrusted, match="runs znoded 0.9 or earlier"):
        dialling.starts_over(HEAD + b"\4peer protocol mismatch: one side uses format 2, the other 1")


def test_a_hello_that_was_made_to_look_older_is_noticed():
    dialling = Dialling(Hello(Purpose.FRAMES, DIALLER, 3, "a:1", NEW, b"n" * 32), b"secret")
    accepting = Accepting(b"m" * 32, b"secret")
    accepting.receive_hello(dialling.hello.replace(b"levels\0%c" % CURRENT, b"levels\0\6"), ACCEPTOR, NEW)
    assert not dialling.starts_over(accepting.reply)
    with pytest.raises(Mistrusted):
        dialling.receive_reply(accepting.reply)


def test_a_random_nonce_is_the_first_release():
    hello = FORMAT.encode_hello(Hello(Purpose.FRAMES, DIALLER, 3, "a:1", OLD, b"n" * 32))[:-32] + b"\xff" * 32
    found = Accepting(b"m" * 32, b"").receive_hello(hello, ACCEPTOR, NEW)
    assert "runs znoded 0.1.0" in found.versions.why_unsupported("it")


MESSAGES = {
    "member 2 is not in a cell yet": Cause.NOT_JOINED_YET,
    "the leader has not recorded the data directory of member 2 yet": Cause.NOT_RECORDED_YET,
    "member 3 (raft id 3) was removed from the cluster and added again under a new raft id": Cause.ADDED_AGAIN,
    "member 3 (raft id 3) was removed from the cluster; add it again with reconfig": Cause.REMOVED,
    "member 3 (raft id 3) is already connected from another process": Cause.HELD,
    "member 3 (raft id 3) is already connected, and has another address in the membership": Cause.HELD_ELSEWHERE,
    "and this process is at b:1. The member still answers, or did within 10 s": Cause.STILL_ANSWERS,
    "member 2 is not in the cluster, whose member runs alone and has no data yet; add it": Cause.UNUSED,
    "this member was replaced, or removed from the cluster and added again": None,
    "it is member 2, not member 3: check the peer addresses": None,
}


def cause_in(verdict):
    with pytest.raises(Refused) as refused:
        FORMAT.body(verdict, 4)
    return refused.value.cause


@pytest.mark.parametrize(("message", "cause"), MESSAGES.items())
def test_a_cause_is_told_by_its_phrase(message, cause):
    assert cause_in(HEAD + b"\4" + message.encode()) is cause
    assert FORMAT.verdict(Reason(message, cause)) == HEAD + b"\4" + message.encode()
    assert cause_in(FORMAT.verdict(Reason("other words " * 100 + message, cause))) is cause


def test_a_member_without_a_cluster_is_refused_in_the_words_of_0_9():
    assert FORMAT.verdict(not_joined(2)) == HEAD + b"\4member 2 is not in a cell yet"


DIGEST, HISTORY, NINE = b"d" * 32, b"h" * 16, (9).to_bytes(8)
WELCOME = Welcome(b"c" * 16, 3, True, b"roster", {1: (1, "a:1")})
WELCOMED = b"c" * 16 + bytes.fromhex("0000000000000003 01 00000001 0000000000000001 00000001 00000003") + b"a:1roster"


@pytest.mark.parametrize(
    ("response", "payload"),
    [
        (Empty(DIGEST), b"\1" + DIGEST),
        (Empty(DIGEST, b"v" * 32), b"\x08" + b"v" * 32 + b"\1" + DIGEST),
        (Blocked.WAS_MEMBER, b"\1was in a cluster"),
        (Blocked.HAS_NEIGHBOUR, b"\1is beside a data directory"),
        (Blocked.MAY_HAVE_LOST_DATA, b"\1may have lost its data"),
        (Seeded(DIGEST, 9, UNUSED), b"\4\xc0" + NINE[1:] + DIGEST),
        (Seeded(DIGEST, 9, HISTORY), b"\5" + HISTORY + NINE + DIGEST),
        (Seeded(DIGEST, 9, HISTORY, True), b"\7" + HISTORY + NINE + DIGEST),
        (WELCOME, b"\2" + WELCOMED),
        (WELCOME._replace(bindings={9: b"i" * 16}), b"\6\0\0\0\1" + NINE + b"\0\0\0\x10" + b"i" * 16 + WELCOMED),
        (Denied(9, "no"), b"\3" + NINE + b"no"),
        (Lines(Query.OWN_LINE, "server.1=a"), b"server.1=a"),
        (Lines(Query.SERVER_LINES, "server.1=a"), b"server lines?server.1=a"),
    ],
)
def test_a_response_to_a_joining_member(response, payload):
    form = release_0_9.join_format(FORMAT)
    assert (form.encode_response(response), form.decode_response(payload)) == (payload, response)


@pytest.mark.parametrize(
    ("request_", "payload"),
    [
        (JoinRequest(), DIGEST),
        (JoinRequest(SeedMark(HISTORY, 9)), DIGEST + HISTORY + NINE),
        (JoinRequest(wants_empty=True), DIGEST + b"bootstrap"),
        (Query.OWN_LINE, b"own line?"),
        (Query.SERVER_LINES, b"server lines?"),
    ],
)
def test_a_request_of_a_joining_member(request_, payload):
    form = release_0_9.join_format(FORMAT)
    assert (form.encode_request(request_), form.decode_request(payload)) == (
        payload.replace(DIGEST, bytes(32)),
        request_,
    )


SENDER_AND_TIME = "000000000000004d 00000000000102"


@pytest.mark.parametrize(
    ("kind", "payload", "old"),
    [
        (FrameKind.TELL, Activity([5, -3], 77, 0x102).encode(), "0000000000000005 fffffffffffffffd" + SENDER_AND_TIME),
        (
            FrameKind.TELL,
            Activity([5], 77, 0x102, [9], True).encode(),
            "0000000000000005 fffffffffffffff6 0000000000000003 ffffffffffffffff" + SENDER_AND_TIME,
        ),
        (FrameKind.TELL, encode_addresses([(5, 1, "a")]), "0000000000000000 0000000000000005 0000000000000001 01 61"),
        (FrameKind.TELL, b"", ""),
        (FrameKind.TRANSFER, b"", "54"),
        (FrameKind.TRANSFER, b"\0", "5400"),
    ],
)
def test_a_message_for_the_leader(kind, payload, old):
    assert release_0_9.frame_for(Level.LINEAGE, kind, payload) == (FrameKind.TELL_OF_0_9, bytes.fromhex(old))
    assert release_0_9.frame_from(FrameKind.TELL_OF_0_9, bytes.fromhex(old)) == (kind, payload)
    assert release_0_9.frame_for(CURRENT, kind, payload) == release_0_9.frame_from(kind, payload) == (kind, payload)


@given(st.binary(max_size=60) | st.binary(min_size=25, max_size=25).map(lambda each: b"\1" + each[:17] + bytes(8)))
def test_a_malformed_report_of_a_proxy_is_passed_on_as_a_report(payload):
    for report in payload, release_0_9.report_from(payload):
        assert release_0_9.frame_from(*release_0_9.frame_for(6, FrameKind.TELL, report))[0] is FrameKind.TELL


def test_the_settings_for_a_proxy():
    ours, theirs = {"cluster.election_ms": 7, "tick_ms": 1}, {"cell.election_ms": 7, "tick_ms": 1}
    assert release_0_9.welcome_for(6, {"settings": ours}) == {"settings": theirs, "takes_reports": True}
    assert release_0_9.welcome_for(CURRENT, {"settings": ours}) == {"settings": ours}
    assert release_0_9.settings_from(6, theirs) == release_0_9.settings_from(CURRENT, ours) == ours
    exposures = [{"exposure": {"client certificates": reach}} for reach in range(3)]
    ports = [ports_in(release_0_9.settings_from(6, each)) for each in exposures]
    assert ports == [PortAccess(Reach.NOBODY, True), PortAccess(Reach.LOOPBACK, True), OPEN]
