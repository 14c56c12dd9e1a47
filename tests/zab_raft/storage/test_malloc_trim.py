"""Giving memory back is done where it can be, and missed nowhere."""

from __future__ import annotations

import subprocess
import sys

import pytest

pytestmark = pytest.mark.tier("servers")


WITHOUT_CTYPES = """
import sys
sys.modules["_ctypes"] = None
import znoded.service
from znoded.zab_raft.storage.checkpointer import malloc_trim
malloc_trim()
"""


def test_the_service_needs_no_ctypes() -> None:
    subprocess.run([sys.executable, "-c", WITHOUT_CTYPES], check=True)
