"""The connect timeouts that the recipes and the command line share."""

import pytest

from znoded.common.dialer import Dialer

DEAD, OTHER = ("127.0.0.1", 1), ("127.0.0.1", 2)


def timeout_of_failed_dial(dialer, address, limit_s=60, error=TimeoutError):
    def connect(timeout_s):
        raise error(timeout_s)

    with pytest.raises(error) as raised:
        dialer.dial(address, limit_s, connect)
    return raised.value.args[0]


@pytest.mark.parametrize(
    ("max_timeout_s", "limit_s", "expected"),
    [(60, 60, [2, 4, 8]), (5, 60, [2, 4, 5]), (1, 60, [2, 2, 2]), (60, 1, [1, 1, 1])],
)
def test_the_timeout_of_one_address_doubles_within_the_limits(max_timeout_s, limit_s, expected):
    dialer = Dialer(2)
    dialer.max_timeout_s = max_timeout_s
    assert [timeout_of_failed_dial(dialer, DEAD, limit_s) for _ in expected] == expected
    assert timeout_of_failed_dial(dialer, OTHER) == 2


def test_a_refusal_does_not_raise_the_timeout():
    dialer = Dialer(2)
    assert [timeout_of_failed_dial(dialer, DEAD, error=ConnectionRefusedError) for _ in range(2)] == [2, 2]
