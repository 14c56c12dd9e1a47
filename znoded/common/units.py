"""Parses and formats human-readable durations, sizes and counts, such as `1h30m`, `2GiB` and `2 znodes`."""

from __future__ import annotations

import math
import re

DURATION_FORM = "a duration with ms, s, m, h or d, such as 10s or 1h30m"
SIZE_FORM = "a size with B, KiB, MiB, GiB, TiB, or kB, MB, GB, TB for powers of 1000, such as 2GiB"

_MS = {"ms": 1, "s": 1000, "sec": 1000, "m": 60_000, "min": 60_000, "h": 3_600_000, "d": 86_400_000}
#: Bytes per unit. A bare letter is ambiguous: `1G` is a power of 1024 to Java and systemd, and of 1000 to Kubernetes.
_BYTES: dict[str, int] = {"b": 1} | {
    letter + end: base**power
    for power, letter in enumerate("kmgt", 1)
    for end, base in (("b", 1000), ("ib", 1024), ("i", 1024))
}
_PART = r"([0-9]{1,18})(?:\.([0-9]{1,9}))?\s?([A-Za-z]+)"
#: Decimal numbers are parsed as integer billionths.
_BILLION = 10**9


def duration_ms(text: str) -> int | None:
    """Parse a duration such as `1h30m`, largest unit first. None if invalid or not a whole number of milliseconds."""
    if not re.fullmatch(rf"\s*(?:{_PART}\s*){{1,5}}", text):
        return None
    parts = [(_billionths(whole, fraction), _MS.get(unit, 0)) for whole, fraction, unit in re.findall(_PART, text)]
    units = [unit for _, unit in parts]
    total, rest = divmod(sum(number * unit for number, unit in parts), _BILLION)
    return total if all(units) and units == sorted(set(units), reverse=True) and not rest else None


def parse_seconds(text: str) -> float:
    """Parse a number of seconds, or a duration. Raises ValueError, also for `nan`, which a range check lets pass."""
    try:
        number = float(text) if (parsed_ms := duration_ms(text)) is None else parsed_ms / 1000
    except ValueError:
        number = math.nan
    if math.isnan(number):
        raise ValueError(f"{text!r} is not a number of seconds, or {DURATION_FORM}")
    return number


def size_bytes(text: str) -> int | None:
    """Parse a size such as `2GiB`; None if invalid. A partial byte is rounded up, since 0 often means no limit."""
    match = re.fullmatch(_PART, text.strip())
    if not match or match[3].lower() not in _BYTES:
        return None
    return -(-_billionths(match[1], match[2] or "") * _BYTES[match[3].lower()] // _BILLION)


def counted(count: int, noun: str) -> str:
    """Format a count with its noun in the singular or plural: `1 znode`, `2 znodes`."""
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"


def rough_duration(seconds: int) -> str:
    """Format a duration in the largest unit that fits at least twice, rounded down: `90s`, `5m`, `3d`."""
    units = ((86_400, "d"), (3_600, "h"), (60, "m"))
    return next((f"{seconds // size}{unit}" for size, unit in units if seconds >= 2 * size), f"{seconds}s")


def _billionths(whole: str, fraction: str) -> int:
    return int(whole + fraction.ljust(9, "0"))
