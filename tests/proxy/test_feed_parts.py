"""The frames of the feed, and its backlog."""

import json
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.server_process import ROOT
from znoded.config import ConfigError
from znoded.config.inherited import INHERITED
from znoded.config.proxy_file import load_proxy
from znoded.jute.checksum import crc32c
from znoded.jute.primitives import JuteError, Reader
from znoded.proxy.feed import wire
from znoded.proxy.feed.backlog import Backlog
from znoded.proxy.feed.wire import UNKNOWN, Kind, Position
from znoded.proxy.proposals import Proposals
from znoded.tree.commands import encode_command


@given(st.lists(st.integers(0, wire.CHUNK_BYTES * 2).map(bytes), min_size=1, max_size=6))
def test_a_batch_arrives_whole_with_its_indexes(commands):
    arrived = []
    for frame in wire.command_frames(7, commands):
        _, reader = wire.decode(frame[4:])
        assert reader.long() == 7 + len(arrived)
        arrived += wire.decode_list(reader)
    assert arrived == commands


@given(st.binary(max_size=40) | st.sampled_from([b"[[]]", b"[1]", b"{}", b"[" * 100_000]))
def test_any_bytes_decode_or_are_refused(data):
    for decode in wire.decode_list, wire.decode_welcome, wire.decode_statuses:
        with suppress(JuteError):
            assert isinstance(decode(Reader(data)), list)


@pytest.mark.tier("ci")
def test_a_status_may_grow_but_not_shrink():
    status = wire.ProxyStatus("name", "address", "version", 1, 2, "via", "laxer", "w" * wire.MAX_TEXT_CHARACTERS)
    longer = [*status[:-1], status.warning + "cut off", "more"]
    assert wire.decode_statuses(Reader(json.dumps([status, longer]).encode())) == [status, status]
    with pytest.raises(JuteError):
        wire.decode_statuses(Reader(json.dumps([status[:-1]]).encode()))


@given(st.lists(st.tuples(st.integers(0, 2), st.integers(1, 4)), max_size=8), st.integers(0, 3000))
def test_the_backlog_gives_exactly_what_follows_or_nothing(batches, limit_bytes):
    backlog, log, index = Backlog(limit_bytes), {}, 0
    for gap, count in batches:
        first = index + gap + 1
        index = first + count - 1
        log |= {each: b"%d" % each for each in range(first, index + 1)}
        backlog.add(first, [log[each] for each in range(first, index + 1)])
    for at in range(index + 3):
        found = backlog.after(Position(at, crc32c(log[at]) if at in log else UNKNOWN))
        if (at in log or at == 0) and at >= backlog.oldest.log_index:
            flat = {first + place: each for first, commands in found for place, each in enumerate(commands)}
            assert list(flat.items()) == [item for item in log.items() if item[0] > at]
        else:
            assert found is None
        assert at not in log or backlog.after(Position(at, crc32c(b"another"))) is None


def test_a_command_that_a_lower_proxy_repeats_keeps_its_place():
    first, second = (encode_command(0, 1, 1, sequence, 5, b"", b"") for sequence in (1, 2))
    proposals = Proposals(len)
    proposals.add(Kind.PROPOSE, [first, second, first])
    list(proposals.take())
    proposals.resend()
    assert list(proposals.take()) == [wire.encode_list(Kind.PROPOSE, [first, second])]
    proposals.applied([first, second])
    assert (len(proposals), proposals.size_bytes) == (0, 0)


def test_a_proxy_needs_an_upstream():
    with pytest.raises(ConfigError, match=r"proxy\.upstream: is missing"):
        load_proxy(None, {})


def test_keys_of_members_are_noted(tmp_path):
    (tmp_path / "proxy.toml").write_text('data_dir = "d"\n[limits]\nkeyspace_bytes = 5000\nconnections = 5\n')
    config, _, notes = load_proxy(str(tmp_path / "proxy.toml"), {"proxy.upstream": ["a:1"]})
    assert notes == ["a proxy ignores these settings of members: data_dir, limits.keyspace_bytes"]
    assert (config.limits.connections, config.client.drain_ms) == (5, 10_000)


def test_the_example_follows_the_example_cluster():
    config, _, notes = load_proxy(str(ROOT / "conf/proxy.toml"), {})
    members = "".join(path.read_text() for path in (ROOT / "conf/cell").glob("*.toml"))
    assert [address for address in config.proxy.upstream if f'peer = "{address}"' not in members] == notes == []


def test_the_inherited_keys_are_documented():
    text = (ROOT / "docs/reference/proxies.md").read_text()
    assert [key for key in INHERITED if f"`{key}`" not in text] == []
