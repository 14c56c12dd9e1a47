"""Validates fencing tokens and converts them to integers. They often arrive as text, in headers, files or queues."""

from __future__ import annotations

import operator
import re
from decimal import Decimal
from typing import SupportsIndex

Token = SupportsIndex | float | Decimal | str | bytes | bytearray
#: A token is a zxid, and the guard's table keeps it as a BIGINT.
TOKEN_MAX = (1 << 63) - 1
#: Above this a float may have been rounded to another token.
_EXACT_FLOAT_MAX = (1 << 53) - 1
_DECIMAL = re.compile(r"\s*[0-9]{1,32}\s*", re.ASCII)
_SHOWN_CHARACTERS = 40


def token_number(token: Token) -> int:
    """Convert a token to int. Raises TypeError or ValueError unless it is a whole number or its decimal text."""
    number = _whole_number(token)
    if number is None or not 0 <= number <= TOKEN_MAX:
        raise ValueError(f"a fencing token is a whole number from 0 to {TOKEN_MAX}, not {token!r:.{_SHOWN_CHARACTERS}}")
    return number


def _whole_number(token: Token) -> int | None:
    if isinstance(token, bytes | bytearray):
        token = token.decode("latin-1")
    if isinstance(token, str):
        return int(token) if _DECIMAL.fullmatch(token) else None
    if isinstance(token, float):
        return int(token) if token.is_integer() and token <= _EXACT_FLOAT_MAX else None
    if isinstance(token, Decimal):
        return int(token) if token.is_finite() and 0 <= token <= TOKEN_MAX and token == int(token) else None
    if isinstance(token, bool) or not isinstance(token, SupportsIndex):
        raise TypeError(f"a fencing token is a whole number or its decimal text, not {type(token).__name__}")
    return operator.index(token)
