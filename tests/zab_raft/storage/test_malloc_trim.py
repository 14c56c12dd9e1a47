"""Giving memory back is done where it can be, and missed nowhere."""

from __future__ import annotations

import subprocess
import sys

import pytest

pytestmark = pytest.mark.tier("ci")

WITHOUT_CTYPES = """
import sys
sys.modules["_ctypes"] = None
import znoded.service
from znoded.zab_raft.storage.checkpointer import malloc_trim
from znoded.zab_raft.storage.mapped_pages import release_mapped_pages
malloc_trim()
release_mapped_pages(sys.executable)
"""


def test_the_service_needs_no_ctypes() -> None:
    subprocess.run([sys.executable, "-c", WITHOUT_CTYPES], check=True)
