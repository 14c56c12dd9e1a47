"""The format of a service's instances."""

import json
import logging

import pytest

from znoded.common.instances import Entry, Instance, InstanceParser

log = logging.getLogger(__name__)


def entry(path="/services//billing/", address="h", port=1, **options):
    return Entry(path, address, port, **{"id": None, "ssl_port": None, "payload": None, "log": log} | options)


@pytest.mark.parametrize(
    ("options", "name"),
    [({}, "h:1"), ({"port": None}, "h"), ({"port": None, "ssl_port": 2}, "h:2"), ({"id": "wörker 7"}, "wörker 7")],
)
def test_an_entry_is_named_by_its_id_and_parses_as_its_instance(options, name):
    made = entry(payload={"ü": [1]}, **options)
    assert (made.path, json.loads(made.data)["name"]) == (f"/services/billing/{name}", "billing")
    assert InstanceParser("/s", log)({name: made.data}) == (made.instance,)


@pytest.mark.parametrize(
    ("name", "values"),
    [
        ("path", ["billing", "/", "/a/../b"]),
        ("address", [("h", 1), ""]),
        ("port", ["8000", -1, 65536, True]),
        ("ssl_port", [1.5]),
        ("id", ["", "..", "a/b", "a\0", 7]),
        ("payload", [[1], (1,), b"x", float("nan")]),
    ],
)
def test_a_bad_argument_is_named(name, values):
    for value in values:
        pytest.raises(ValueError, entry, **{name: value}).match(f"^{name} ")


def test_what_is_no_enabled_instance_is_left_out_and_reported_once(caplog):
    bad = [b"", b"\xff", b"[]", b"{}", b"[" * 100_000, b'{"id": "x", "port": "80"}']
    znodes = {f"bad-{number}": data for number, data in enumerate(bad)}
    znodes |= {"off": b'{"id": "off", "enabled": false}', "b": b'{"id": "b", "new": 1}', "a": b'{"id": "a", "port": 1}'}
    parse = InstanceParser("/s", log)
    assert parse(znodes) == parse(znodes) == (Instance("a", None, 1), Instance("b", None, None))
    assert len(caplog.records) == len(bad)
