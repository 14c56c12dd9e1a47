"""Decides whether a process's use of each resource has levelled off."""

from tests.faults.soak.usage import growth

#: By resource, the growth that is noise. The load is light and even, so no share of the level is allowed on top.
SLACK = {
    "resident MB": 0.5,
    "descriptors": 2,
    "threads": 1,
    "data.mdb MB": 0.25,
    "log MB": 0.25,
    "other files MB": 0.05,
}
#: Multiplies the slack of a process that is restarted. It catches up in a burst, and data.mdb keeps the largest's size.
RESTARTED_FACTOR = 4


def leaks(samples, is_restarted=False):
    """By resource, the growth from the third quarter of `samples` to the last, where that is more than noise.

    Each sample is a result of `usage_of`. The first half is left out, since caches fill in it.
    """
    quarter = len(samples) // 4
    grown = {}
    for resource, slack in SLACK.items():
        values = [sample[resource] for sample in samples]
        earlier, later = values[-2 * quarter : -quarter], values[-quarter:]
        grown[resource] = growth(earlier, later, slack * (RESTARTED_FACTOR if is_restarted else 1), noise_share=0)
    return {resource: amount for resource, amount in grown.items() if amount}
