"""The check of the guarded number, on which the lock simulations rely."""

import pytest

from tests.fencing.resources import GuardedNumber, Violation


def test_the_check_sees_tokens_out_of_order_and_lost_writes() -> None:
    number = GuardedNumber()
    number.accepted = [3, 2]
    with pytest.raises(Violation, match="out of order"):
        number.check()
    number = GuardedNumber()
    number.write(2, number.read(1))
    number.write(3, 0)
    with pytest.raises(Violation, match="2 writes were accepted, the number is 1"):
        number.check()
