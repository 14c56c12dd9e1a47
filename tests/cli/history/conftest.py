"""Fixtures for the tests of `znoded revert`, in memory and with real servers."""

import pytest


@pytest.fixture
def client(session):
    """Each test has a chroot of its own."""
    session.chroot = ""
    session.chroot = session.create("/test-", sequence=True)
    return session
