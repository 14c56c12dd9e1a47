"""`znoded transfer-leader`."""

from tests.cli.scripted import numbers


def test_the_named_member_is_asked_for_even_member_zero(scripted):
    answer = scripted.routes["/leader/transfer"] = {"leader": 3, "term": 48}
    assert scripted.znoded.json("transfer-leader") == answer
    assert [numbers(scripted.znoded.ok("transfer-leader", each)) for each in (0, 3)] == [[3, 48]] * 2
    assert [(each[0], each[2]) for each in scripted.requests] == [("POST", to) for to in ({}, {"to": "0"}, {"to": "3"})]
