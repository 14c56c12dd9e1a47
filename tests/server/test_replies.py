"""Frames that are packed by hand are those that the records make."""

from __future__ import annotations

import pytest

from znoded.jute.frames import frame
from znoded.jute.records import ConnectResponse
from znoded.server.replies import connect_frame


@pytest.mark.parametrize("read_only", [None, False, True])
@pytest.mark.parametrize("session", [(0, 0, b""), (4_000, -(2**63), bytes(range(16))), (2**31 - 1, 2**63 - 1, b"x")])
def test_a_connect_frame_is_a_connect_response(session: tuple[int, int, bytes], read_only: bool | None) -> None:
    assert connect_frame(*session, read_only) == frame(ConnectResponse(0, *session, read_only).encode())
