"""The feature levels of releases."""

#: The level that each release has added, by its minor number. 0.7 to 0.9 have added none.
NEW_LEVELS = {1: 1, 2: 2, 3: 3, 4: 4, 5: 5, 6: 6, 10: 7, 11: 8}


def level_of(version: str) -> int:
    """The highest level that a release such as "0.7" supports."""
    return max(level for minor, level in NEW_LEVELS.items() if minor <= int(version.split(".")[1]))
