"""The soak's verdict tells growth from a sawtooth."""

import pytest

from tests.faults.soak.usage import growth


def verdict(level):
    samples = [level(step) for step in range(300)]
    return growth(samples[:150], samples[150:], slack=8)


@pytest.mark.parametrize(
    "level",
    [
        pytest.param(lambda step: 200, id="flat"),
        pytest.param(lambda step: 100 + step % 20 * 10, id="sawtooth"),
        pytest.param(lambda step: 100 + step % 110 * 2, id="slow sawtooth"),
        pytest.param(lambda step: 600 if step == 290 else 200, id="one spike"),
        pytest.param(lambda step: 500 - step, id="falling"),
    ],
)
def test_what_levels_off_passes(level):
    assert verdict(level) == 0


@pytest.mark.parametrize(
    "level",
    [
        pytest.param(lambda step: 200 + step / 4, id="leak"),
        pytest.param(lambda step: 100 + step % 20 * 3 + step / 2, id="leak under a sawtooth"),
        pytest.param(lambda step: 600 if step == 10 else 200 + step / 2, id="leak after a spike"),
        pytest.param(lambda step: 100 + step % 20 * step / 20, id="growing teeth"),
    ],
)
def test_what_keeps_growing_fails(level):
    assert verdict(level) > 0
