"""The zone and the priority of members and proxies, in TOML and in a zoo.cfg."""

from __future__ import annotations

import tomllib

from tests.config.loading import CLUSTER, load
from znoded.config import parse
from znoded.config.several_cells import cell_config
from znoded.config.toml_writing import to_toml
from znoded.member.membership import configured_membership
from znoded.proxy.newcomer import as_proxy


def cluster(**first):
    return {"cluster": {"members": {"1": {"peer": "zk1:2888", **first}, "2": {"peer": "zk2:2888"}}}}


def test_a_member_has_those_of_its_own_entry():
    table = cluster(zone="eu-west-1a", priority=0)
    configs = parse(table), parse(table, {"member": 2}), parse({})
    assert [(each.zone, each.priority) for each in configs] == [("eu-west-1a", 0), ("", 100), ("", 100)]


def test_they_are_not_part_of_the_membership():
    plain, ranked = (configured_membership(parse(each)) for each in (cluster(), cluster(zone="a" * 63, priority=255)))
    assert plain.encode() == ranked.encode()


def test_a_proxy_has_its_own_zone_in_every_cell():
    config = parse({"proxy": {"zone": "b", "cells": {"one": {"upstream": ["zk1:2888"]}}}})
    assert config.zone == cell_config(config, "one").zone == "b"


def test_a_proxy_on_a_members_file_is_not_in_that_members_zone():
    assert parse(cluster(zone="a"), {"proxy.upstream": ["zk1:2888"]}).zone == ""


def test_a_member_that_waits_as_a_proxy_keeps_its_zone():
    assert as_proxy(parse(cluster(zone="a"))).zone == "a"


def test_a_zoo_cfg_has_them_and_the_conversion_keeps_them(tmp_path):
    config, notes = load(tmp_path, f"{CLUSTER}\nznoded.zone.1=a\nznoded.zone.2 = 2 \nznoded.priority.3=0\n")
    assert [(each.zone, each.priority) for each in config.cluster.members.values()] == [("a", 100), ("2", 100), ("", 0)]
    assert not [note for note in notes if note.startswith("znoded.")]
    assert parse(tomllib.loads(to_toml(config))) == config
