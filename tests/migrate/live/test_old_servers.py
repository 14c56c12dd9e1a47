"""The addresses of ZooKeeper's servers: how they are merged, and which of them a retreat names."""

from __future__ import annotations

from znoded.config.old_ensemble import OldServer
from znoded.migrate.live.old_servers import (
    config_text,
    decode_servers,
    encode_servers,
    merge_servers,
    parse_servers,
    retreat_targets,
)

A, B, C = (
    OldServer(3, "a:2888", False, ("a:1", "a:2", "a2:1")),
    OldServer(5, "b:3888", True, ("b:1",)),
    OldServer(8, "c:2888"),
)


def test_client_addresses_are_only_added_up_to_a_limit():
    both = merge_servers([C, B], [OldServer(5, "x:1", False, ("x:2", "b:1")), A])
    assert decode_servers(encode_servers(both)) == both == [A, OldServer(5, "b:3888", True, ("b:1", "x:2")), C]
    many = merge_servers(OldServer(number, "a:1", False, tuple(map(str, range(20)))) for number in range(300))
    assert (len(many), len(many[0].clients)) == (255, 16)


def test_curator_is_shown_lines_that_zookeeper_parses():
    text = b"server.3=a:2888:3888:participant;a:1\nserver.5=b:3888:3889:observer;b:1\nversion=1f"
    assert config_text([A, B, C], 31) == text
    assert parse_servers(b"server.9=\xff\n" + text) == [OldServer(3, "a:2888", False, ("a:1",)), B]


def test_a_retreat_names_each_serving_address_once_and_keeps_the_kind_of_connection():
    for serving, expected in [
        ({"a:1": True, "a2:1": True, "b:1": False, "x:9": False}, {3: "a:1", 5: "b:1"}),
        ({"a:2": False, "a2:1": False}, {3: "a2:1"}),
        ({"a:2": False, "x:9": True, "z:1": False}, {}),
        ({"x:9": False}, {3: "x:9"}),
        ({"x:9": False, "y:9": False}, {3: "x:9", 5: "y:9"}),
    ]:
        targets = retreat_targets([C, A, B], serving, ["x:9", "y:9"])
        assert {each.number: "".join(each.clients) for each in targets} == expected
