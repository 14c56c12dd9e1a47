"""When failed handshakes are a refusal by the cluster."""

import pytest

from znoded.common.tls_causes import Handshakes, lasting_cause


@pytest.mark.parametrize(
    ("causes", "is_refused"),
    [("xxx", True), ("xx-", True), ("xx?", False), ("x--", False), ("x-", False), ("x", True), ("---", False)],
)
def test_all_servers_are_tried_and_most_refuse(causes, is_refused):
    """`x` refuses, `-` is down, and `?` has not been tried."""
    handshakes = Handshakes()
    for server, cause in enumerate(causes):
        if cause != "?":
            handshakes.failed(server, cause.strip("-"))
    assert handshakes.are_refused(range(len(causes))) == is_refused
    handshakes.succeeded()
    assert not handshakes.are_refused(range(len(causes)))


@pytest.mark.parametrize(
    "text", ["Connection refused", "The handshake operation timed out", "[SSL: UNEXPECTED_EOF_WHILE_READING] EOF", ""]
)
def test_an_outage_has_no_lasting_cause(text):
    assert not lasting_cause(OSError(text))
