"""The feature levels of releases."""

from znoded.common.feature_level import FIRST_RELEASES, Level


def level_of(version: str) -> int:
    """The highest level that a release such as "0.7" supports."""
    return max(level.value for level in Level if _numbers(FIRST_RELEASES[level]) <= _numbers(version))


def _numbers(version: str) -> list[int]:
    return [int(part) for part in version.split(".")]
