"""Rebuilds dataclasses from the JSON that the Ansible playbook passes from one `znoded rollout` command to the next."""

from __future__ import annotations

from typing import TypeVar

from cattrs import BaseValidationError, transform_error
from cattrs.preconf.json import make_converter

T = TypeVar("T")
_CONVERTER = make_converter()


def decode(kind: type[T], text: str) -> T:
    """Rebuild a dataclass from the JSON of its `asdict` form. Raises ValueError, with a message of one line."""
    try:
        return _CONVERTER.loads(text, kind)
    except BaseValidationError as error:
        raise ValueError(transform_error(error)[0]) from error
