"""The zone and the priority of members and proxies, in TOML and in a zoo.cfg."""

from __future__ import annotations

import tomllib

import pytest

from tests.config.loading import CLUSTER, load, problems, refused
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


@pytest.mark.parametrize("zone", ["a" * 64, "a b", "a\n", "zürich", 1, ["a"]])
def test_a_bad_zone_is_refused(zone):
    assert "up to 63" in problems(cluster(zone=zone))["cluster.members.1.zone"]
    assert "up to 63" in problems({"proxy": {"zone": zone}})["proxy.zone"]


@pytest.mark.parametrize("priority", [-1, 256, 1.5, True, "high"])
def test_a_bad_priority_is_refused(priority):
    assert "from 0 to 255" in problems(cluster(priority=priority))["cluster.members.1.priority"]


def test_a_zoo_cfg_has_them_and_the_conversion_keeps_them(tmp_path):
    config, notes = load(tmp_path, f"{CLUSTER}\nznoded.zone.1=a\nznoded.zone.2 = 2 \nznoded.priority.3=0\n")
    assert [(each.zone, each.priority) for each in config.cell.members.values()] == [("a", 100), ("2", 100), ("", 0)]
    assert not [note for note in notes if note.startswith("znoded.")]
    assert parse(tomllib.loads(to_toml(config))) == config


@pytest.mark.parametrize("line", ["znoded.zone.1=a # first", "znoded.priority.2=256", "znoded.priority.2=high"])
def test_a_refusal_names_the_key_of_the_zoo_cfg(tmp_path, line):
    (problem,) = refused(tmp_path, f"{CLUSTER}\n{line}\n")
    assert problem.startswith(f"{line.partition('=')[0]}: ")


@pytest.mark.parametrize("key", ["znoded.zone", "znoded.priority.9"])
def test_a_key_without_a_server_gets_a_note(tmp_path, key):
    _, notes = load(tmp_path, f"{CLUSTER}\n{key}=1\n")
    assert any(note.startswith(f"{key}: has no effect, it must end in the N") for note in notes)
