"""The format of a service's instances."""

import json
import logging

import pytest

from znoded.library_core.instances import Action, Entry, Found, Instance, InstanceParser

log = logging.getLogger(__name__)
SPRING = "org.springframework.cloud.zookeeper.discovery.ZookeeperInstance"


def entry(path="/services//billing/", address="h", port=1, **options):
    defaults = {"id": None, "ssl_port": None, "payload": None, "metadata": None, "log": log}
    return Entry(path, address, port, **defaults | options)


def data_of(made):
    return made.next_write(None, 1).content.data


def parsed(**fields):
    return InstanceParser("/s", log)({"i": json.dumps(fields).encode()})


@pytest.mark.parametrize(
    ("options", "name"),
    [({}, "h:1"), ({"port": None}, "h"), ({"port": None, "ssl_port": 2}, "h:2"), ({"id": "wörker 7"}, "wörker 7")],
)
def test_an_entry_is_named_by_its_id_and_parses_as_its_instance(options, name):
    made = entry(payload={"ü": [1]}, **options)
    assert (made.path, json.loads(data_of(made))["name"]) == (f"/services/billing/{name}", "billing")
    assert InstanceParser("/s", log)({name: data_of(made)}) == (made.instance,)


@pytest.mark.parametrize(
    ("name", "values"),
    [
        ("path", ["billing", "/", "/a/../b"]),
        ("address", [("h", 1), "", None]),
        ("port", ["8000", -1, 65536, True]),
        ("ssl_port", [1.5]),
        ("id", ["", "..", "a/b", "a\0", 7]),
        ("payload", [b"x", float("nan"), {"@class": 1}]),
        ("metadata", ["zone", [("a", "b")], {"weight": 1}, {1: "a"}]),
    ],
)
def test_a_bad_argument_is_named(name, values):
    for value in values:
        pytest.raises(ValueError, entry, **{name: value}).match(f"^{name} ")


def test_what_is_no_enabled_instance_is_left_out_and_reported_once(caplog):
    bad = [b"", b"\xff", b"[]", b"[" * 100_000, b'{"port": "http"}', b'{"port": Infinity}', b'{"address": []}']
    znodes = {f"bad-{number}": data for number, data in enumerate(bad)}
    znodes |= {"off": b'{"id": "off", "enabled": false}', "b": b'{"id": "b", "new": 1}', "a": b'{"id": "a", "port": 1}'}
    parse = InstanceParser("/s", log)
    assert parse(znodes) == parse(znodes) == (Instance("a", None, 1), Instance("b", None, None))
    assert len(caplog.records) == len(bad)


@pytest.mark.parametrize("payload", [{"zone": "a"}, {}, [1], "text", "", 0, 1.5, False])
@pytest.mark.parametrize("metadata", [None, {}, {"zone": "b"}])
def test_python_gets_the_payload_and_java_only_springs_metadata(payload, metadata):
    fields = json.loads(data_of(entry(payload=payload, metadata=metadata)))
    spring = {"@class": SPRING, "id": "h:1", "name": "billing", "metadata": metadata}
    assert fields["payload"] == (None if metadata is None else spring)
    assert parsed(**fields) == (Instance("i", "h", 1, None, payload, metadata or {}),)


def test_a_payload_that_names_a_class_is_for_java_and_excludes_metadata():
    payload = {"@class": "java.util.HashMap", "zone": "a"}
    assert json.loads(data_of(entry(payload=payload)))["payload"] == payload
    pytest.raises(ValueError, entry, payload=payload, metadata={}).match("@class.*metadata")


@pytest.mark.parametrize(
    ("fields", "instance"),
    [
        ({}, Instance("i", None, None)),
        ({"port": 80, "sslPort": -1}, Instance("i", None, 80)),
        ({"port": -1, "sslPort": 70_000}, Instance("i", None, None, 70_000)),
        ({"id": 7, "address": 7, "port": "80", "sslPort": 443.0, "enabled": "true"}, Instance("i", "7", 80, 443)),
        ({"port": "", "uriSpec": {"parts": [{"value": "znoded:{", "variable": True}]}}, Instance("i", None, None)),
        ({"payload": {"zone": "of 0.10"}, "uriSpec": None}, Instance("i", None, None, None, {"zone": "of 0.10"})),
    ],
)
def test_it_lists_what_curator_does(fields, instance):
    assert parsed(**fields) == (instance,)


@pytest.mark.parametrize(
    ("status", "is_listed"), [("UP", True), ("up", True), (" ", True), (None, True), ("OUT_OF_SERVICE", False)]
)
def test_it_follows_springs_status_only_in_a_java_payload(status, is_listed):
    payload = {"metadata": {"instance_status": status}}
    assert (bool(parsed(payload={"@class": SPRING, **payload})), bool(parsed(payload=payload))) == (is_listed, True)


def test_an_owner_repairs_a_stray_write_of_the_replaced_registration_but_not_an_operators():
    def action_at(data):
        write = new.next_write(Found(1, 7, 1, lambda: data), 1)
        return write and write.action

    old, new = entry(metadata={}), entry(metadata={})
    new.written(write := new.next_write(None, 1))
    old.change(is_drained=True)
    old.sessions.add(2)
    assert action_at(old.next_write(Found(2, 6, 0, lambda: b""), 2).content.data) is Action.SET
    assert action_at(json.dumps(json.loads(write.content.data) | {"enabled": False}).encode()) is None
