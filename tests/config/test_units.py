"""Addresses as HOST:PORT, and durations and sizes with units, in every key and option of these kinds."""

import dataclasses

import click
import pytest

from znoded.cli.seconds import Days, Seconds
from znoded.common.units import duration_ms, size_bytes
from znoded.config import Config, ConfigError, parse, values
from znoded.config.cell_tables import FollowedCell


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        *[("250ms", 250), ("10s", 10_000), (" 10 s ", 10_000), ("1.1s", 1100), ("0s", 0), ("5m", 300_000)],
        *[("5min", 300_000), ("1h30m", 5_400_000), ("1h 30m", 5_400_000), ("7d", 604_800_000)],
        *[(text, None) for text in ("", "10", "s", "-1s", "0.5ms", "1M", "1,5s", "1s1h", "1s1s", "1h30", "1e3s")],
        *[(text, None) for text in ("1 000ms", "١s", "2GiB", "9" * 5000 + "s")],
    ],
    ids=lambda value: str(value)[:12],
)
def test_durations(text, expected):
    assert duration_ms(text) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        *[("512B", 512), ("64KiB", 65_536), ("2GiB", 2**31), ("2 gib", 2**31), ("2Gi", 2**31), ("1.5MiB", 3 << 19)],
        *[("1kB", 1000), ("2GB", 2 * 10**9), ("1TiB", 2**40), ("0B", 0), ("0.1B", 1)],
        *[(text, None) for text in ("", "10", "2G", "512m", "-1MiB", "1,5GiB", "1GiB1MiB", "10s")],
    ],
)
def test_sizes(text, expected):
    assert size_bytes(text) == expected


def keys_of(kind):
    for field in dataclasses.fields(kind):
        yield from keys_of(field.metadata["kind"]) if "kind" in field.metadata else [field]


def read(key, value):
    problems = []
    found = key.metadata["read"](value, key.name, problems)
    assert not problems
    return found


def test_every_key_takes_the_units_of_its_kind_and_its_old_values():
    seen = {"ms": 0, "B": 0, "listen": 0}
    for key in (*keys_of(Config), *keys_of(FollowedCell)):
        if unit := "ms" if key.name.endswith("_ms") else "B" if "bytes" in key.name else "":
            number = key.default or (60_000 if unit == "ms" else 2**20)
            assert read(key, f"{number}{unit}") == read(key, number) == number
            seen[unit] += 1
        elif key.name == "listen":
            as_given = (lambda one: [one]) if "tuple" in key.type else str
            assert read(key, as_given("127.0.0.1:1")) == read(key, as_given("tcp:1:interface=127.0.0.1"))
            seen["listen"] += 1
    assert min(seen.values()) >= 8


@pytest.mark.parametrize(
    ("table", "message"),
    [
        ({"tick_ms": "2h"}, '"2h" is invalid: it must be a whole number from 1 to 3600000, in ms$'),
        ({"tick_ms": "2000"}, "a duration with ms, s, m, h or d"),
        ({"tick_ms": "2GiB"}, "a duration with"),
        ({"limits": {"keyspace_bytes": "2G"}}, "a size with B, KiB"),
        ({"limits": {"sessions": "10s"}}, "in sessions$"),
    ],
)
def test_a_wrong_unit_is_named(table, message):
    with pytest.raises(ConfigError, match=message):
        parse(table)


@pytest.mark.parametrize(
    ("text", "place"),
    [
        ("127.0.0.1:2181", (2181, "127.0.0.1")),
        ("[::1]:2181", (2181, "::1")),
        ("[::]:0", (0, "::")),
        (":2181", (2181, "")),
        ("localhost:2181", (2181, "localhost")),
        ("zk1:2181", (2181, "zk1")),
        ("zk1.example.org:2181", (2181, "zk1.example.org")),
    ],
)
def test_host_and_port(text, place):
    assert values.bind_address(parse({"client": {"listen": [text]}}).client.listen[0]) == place


@pytest.mark.parametrize("text", ["tcp:2181", "tcp6:2181", "unix:2181"])
def test_an_endpoint_that_looks_like_host_and_port_keeps_its_meaning(text):
    assert parse({"client": {"listen": [text]}}).client.listen == (text,)


@pytest.mark.parametrize("text", ["127.0.0.1", "127.0.0.1:65536", "::1:2181", "[1.2]:2181", "a b:1", "http://h:1"])
def test_what_is_no_address(text):
    with pytest.raises(ConfigError, match="must be HOST:PORT or a Twisted endpoint"):
        parse({"admin": {"listen": text}})


def test_the_advice_for_one_client_address_does_not_open_every_interface():
    with pytest.raises(ConfigError, match=r'a list, such as \["127.0.0.1:2181"\]'):
        parse({"client": {"listen": "127.0.0.1:2181"}})


def test_durations_in_options():
    seconds, days = Seconds(0.1, 3600), Days(1, 400)
    assert [seconds(text) for text in ("10", "0.5", 2.0, "500ms", "1m30s")] == [10, 0.5, 2, 0.5, 90]
    assert [days(text) for text in ("90", "90d", "48h")] == [90, 90, 2]
    for kind, text in ((seconds, "2h"), (seconds, "1ms"), (seconds, "10x"), (days, "36h"), (days, "401d")):
        with pytest.raises(click.BadParameter):
            kind(text)
