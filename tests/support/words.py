"""Sends a four-letter word to a server process."""

from __future__ import annotations

from znoded.common.word_client import send_word


def word(port: int, text: str, host: str = "127.0.0.1") -> str:
    return send_word((host, port), text.encode(), timeout_s=60)
