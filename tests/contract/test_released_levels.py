"""What each released feature level has, as literals. Members of those releases run, and their data is on disks."""

import re
import struct
import typing

import pytest

from tests.layout import ROOT
from tests.methods.replay.generator import Generator
from tests.support.releases import level_of
from znoded.common.feature_level import Level
from znoded.common.login_schemes import SCHEMES
from znoded.jute.ops import Op
from znoded.proxy.feed import wire as feed
from znoded.tree.commands import Command
from znoded.tree.options import REPLICATED, TreeOptions
from znoded.tree.tree import CLIENT_OPS, INTERNAL_OPS
from znoded.zab_raft.core import conf_change, messages
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.peers import handshake, snapshot_wire
from znoded.zab_raft.peers import wire as peers

#: Add a level here when it is released, and never change it afterwards.
RELEASED = {
    1: {
        "commands": "CREATE=1 DELETE=2 SET_DATA=5 SET_ACL=7 MULTI=14 CREATE2=15 RECONFIG=16 CREATE_CONTAINER=19 "
        "DELETE_CONTAINER=20 CREATE_TTL=21 CREATE_SESSION=-10 CLOSE_SESSION=-11 "
        "NEW_TERM=-20 DECIDED_RECONFIG=-21 SET_MEMBERSHIP=-22 ATTACH=-23 TXN=-24",
        "peer frames": "RAFT=1 FORWARD=2 CHANGE=3",
        "options": "ttl_nodes=0 enforce_quota=1 reconfig=2 sasl_ids=3 x509_ids=4 children_bytes=5 acl_entries=6",
        "ACL schemes": "world digest ip sasl x509",
        "tables": "nodes created acls kinds sessions meta history history_paths history_segments history_tail "
        "meta.zxid meta.term meta.cell_secret meta.options meta.session_numbers meta.history_oldest meta.roster "
        "meta.config_version",
    },
    2: {
        "commands": "SYNC=9 RECEIPTS=-33 MIGRATION_BEGIN=-40 CUTOVER=-41 MIGRATION_THAW=-42 MIGRATION_DISCARD=-43 "
        "MIGRATION_FINISH=-44 SHOW_CONFIG=-45 DIVERGE=-46 LINK=-47 LINK_LOAD=-48 LINK_UP=-49 LINK_DOWN=-50 "
        "LEGACY_TXN=-51 BARRIER=-52 NOTE=-53",
        "peer frames": "LEVEL=5 DIGEST_REQUEST=6 DIGEST=7 CONFIGURED=10 USAGE=15",
        "tables": "meta.level meta.keyspace meta.base meta.jumps meta.migration meta.receipts meta.tenants",
    },
    3: {
        "commands": "MOVE_FREEZE=-60 MOVE_THAW=-61 MOVE_RELEASE=-62 MOVE_RECEIVE=-63 MOVE_LOAD=-64 MOVE_ACTIVATE=-65 "
        "MOVE_PURGE=-66 MOVE_FORGET=-67 END_SESSIONS=-68",
        "peer frames": "PROXIES=16",
        "feed frames": "WELCOME=1 SUBSCRIBE=2 SNAPSHOT=3 ROWS=4 TAKEN=5 STARTED=6 COMMANDS=7 PROPOSE=8 ATTACH=9 "
        "CHANGE=10 OPEN=11 ASSIGNED=12 READ=13 CONFIRMED=14 RETELL=16 USAGE=17 STATUS=18 CLOSE=19",
        "tables": "meta.moves meta.ending_sessions",
    },
    4: {
        "commands": "SET_BOARD=-54 RAISE_ALARM=-70 CLEAR_ALARMS=-71",
        "peer frames": "APPLICANT=24 DIGEST_VERDICT=25",
        "feed frames": "DIGEST_REQUEST=30 DIGEST=31",
        "tables": "meta.alarms",
    },
    5: {
        "commands": "SET_MEMORY=-80",
        "peer frames": "MEMORY=30 REPORT=31 SURVEY=32",
        "feed frames": "SURVEY=32",
        "tables": "meta.history_time meta.voter_memory",
    },
    6: {"peer frames": "LINEAGE=33"},
    7: {
        "features": "SETTINGS_NEED_ADMIN SEQUENCE_LIMIT NUMBERED_CONTENDERS TELL_FRAME TRANSFER_FRAME",
        "peer frames": "TELL=34 TRANSFER=35",
        "feed frames": "TELL=33",
    },
    8: {
        "features": "INHERITED_ACLS CONTAINER_PARENTS LAST_SEQUENCE_NUMBER DELAY_IGNORES_PERSISTENT SESSION_ENDINGS "
        "REPORT_GRACE"
    },
}
#: These declare no level in the code. Whoever adds a number must send it only to a member that supports it.
RELEASED_NUMBERS = {
    messages.EntryKind: "COMMAND=0 CONFIGURATION=1 TERM_START=2",
    conf_change.StepKind: "ADD_VOTER=0 ADD_LEARNER=1 REMOVE=2",
    conf_change.ChangeKind: "SIMPLE=0 ENTER_JOINT=1 LEAVE_JOINT=2",
    handshake.Purpose: "FRAMES=1 SNAPSHOT=2 ENTER=3 PROXY=4 CONTROL=5",
    snapshot_wire.Part: "HEADER=1 POSITION=2 CHUNK=3 STORED=4 END=5 DONE=6 REFUSED=7",
}
#: Raft's messages of a fixed size: the code and layout of each, and its fields after sender, recipient and term.
RAFT_MESSAGES = {
    messages.AppendResponse: (2, "Q?QQ?", "index rejected hint_index hint_term blank"),
    messages.Heartbeat: (3, "QQ", "commit position"),
    messages.HeartbeatResponse: (4, "Q", "position"),
    messages.VoteRequest: (5, "??QQQQ", "pre_vote transfer last_index last_term commit_index commit_term"),
    messages.VoteResponse: (6, "??QQ", "pre_vote granted commit_index commit_term"),
    messages.TimeoutNow: (8, "", ""),
    messages.ReadRequest: (9, "Q", "request"),
    messages.ReadResponse: (10, "QQ?", "request index refused"),
}
ADDED = (
    "is new in a released level, and a member of that release would not know it. Give it a level that is not "
    "released: see 'Add a feature level' in docs/internals/common-changes.md"
)
CHANGED = "was released so, and is in use: undo the change of its number or level. Only a name may be changed here"


def pinned(kind, level):
    return set(RELEASED[level].get(kind, "").split())


def commands():
    for number in CLIENT_OPS.keys() | INTERNAL_OPS.keys() | set(Command):
        op = Command(number) if number in list(Command) else Op(number)
        yield f"{op.name}={number:d}", getattr(op, "level", Level.ONE_ENGINE if op is Op.SYNC else Level.BASE)


#: Each is a list of what the code has, with its level.
DECLARED = {
    "features": [(name, level) for name, level in Level.__members__.items() if name != level.name],
    "commands": list(commands()),
    "options": [(f"{name}={place}", option.level) for place, (name, option) in enumerate(REPLICATED.items())],
    "ACL schemes": [(scheme.text, scheme.level) for scheme in SCHEMES.values() if scheme.is_valid],
}


@pytest.mark.parametrize("kind", DECLARED)
def test_a_released_level_keeps_its_numbers_and_gains_none(kind):
    for level in RELEASED:
        found = {name for name, its_level in DECLARED[kind] if its_level == level}
        assert not pinned(kind, level) - found, f"{kind}, level {level}: {pinned(kind, level) - found} {CHANGED}"
        assert not found - pinned(kind, level), f"{kind}, level {level}: {found - pinned(kind, level)} {ADDED}"


UNRELEASED_FRAMES = {kind for kind, level in peers.FRAME_LEVELS.items() if level not in RELEASED}


@pytest.mark.parametrize(
    ("name", "kinds"), [("peer frames", set(peers.FrameKind) - UNRELEASED_FRAMES), ("feed frames", feed.Kind)]
)
def test_the_frames_of_released_levels_keep_their_numbers_and_gain_none(name, kinds):
    released = set().union(*(pinned(name, level) for level in RELEASED))
    found = {f"{kind.name}={kind:d}" for kind in kinds}
    assert not released - found, f"{released - found} {CHANGED}"
    assert not found - released, f"{found - released} {ADDED}"


def test_a_released_frame_keeps_its_level():
    for kind in peers.FRAME_LEVELS.keys() - UNRELEASED_FRAMES:
        assert f"{kind.name}={kind:d}" in pinned("peer frames", peers.FRAME_LEVELS[kind]), f"{kind.name} {CHANGED}"


@pytest.mark.parametrize("kinds", RELEASED_NUMBERS)
def test_the_numbers_without_a_level_stay_as_released(kinds):
    assert " ".join(f"{kind.name}={kind:d}" for kind in kinds) == RELEASED_NUMBERS[kinds]


def raft_frame(message):
    """Without its length and its kind."""
    return peers.encode_frame(peers.FrameKind.RAFT, message)[5:]


def test_raft_keeps_its_messages_and_gains_none():
    released = {*RAFT_MESSAGES, messages.AppendRequest, messages.InstallSnapshot}
    assert set(typing.get_args(messages.Message)) == released, f"a message {ADDED}"
    for message_type, (code, layout, names) in RAFT_MESSAGES.items():
        assert message_type._fields == ("sender", "to", "term", *names.split())
        values = range(1, len(message_type._fields) + 1)
        assert raft_frame(message_type(*values)) == struct.pack(">BQQQ" + layout, code, *values)


def test_an_append_and_a_snapshot_keep_their_frames():
    append = messages.AppendRequest(1, 2, 3, 4, 5, (messages.Entry(5, 3, messages.EntryKind.COMMAND, b"x"),), 6)
    assert raft_frame(append) == struct.pack(">B6QIQBI", 1, 1, 2, 3, 4, 5, 6, 1, 3, 0, 1) + b"x"
    install = messages.InstallSnapshot(1, 2, 3, messages.Snapshot(4, 5, Configuration.of([1, 2])))
    assert raft_frame(install) == struct.pack(">B5Q?QI2Q3I", 7, 1, 2, 3, 4, 5, False, 2, 2, 1, 2, 0, 0, 0)


def test_a_cluster_at_the_last_released_level_stores_only_released_tables():
    """The tree declares no level for a table: it leaves it empty, or a key of `meta` None, until its level."""
    released = set().union(*(pinned("tables", level) for level in RELEASED))
    generator = Generator(1, max(RELEASED))
    generator._level = max(RELEASED)
    generator.generate(600)
    assert generator.tree.level == max(RELEASED)
    changes = generator.tree.take_changes()
    values = changes | {b"meta." + key: value for key, value in changes[b"meta"].items()}
    missing = released - {name.decode() for name in values}
    assert not missing, f"{missing} {CHANGED}"
    added = {name.decode() for name, value in values.items() if value not in (None, {})} - released
    assert not added, f"{added} {ADDED}"


def test_the_options_of_released_levels_keep_their_stored_form():
    options = TreeOptions(True, False, True, False, True, children_bytes=2, acl_entries=3)
    assert {options.encode(level).hex() for level in RELEASED} == {"0100010001" + f"{2:016x}{3:016x}"}


def test_every_level_up_to_the_last_release_is_pinned():
    minor = max(map(int, re.findall(r"(?m)^## \D*0\.(\d+)", (ROOT / "NEWS.md").read_text())))
    assert max(RELEASED) >= level_of(f"0.{minor}"), "add the level of this release to RELEASED"
