"""A tree to write to, and a session."""

from __future__ import annotations

import pytest

from tests.tree.world import Client, TreeHarness


@pytest.fixture
def tree() -> TreeHarness:
    return TreeHarness()


@pytest.fixture
def client(tree: TreeHarness) -> Client:
    return tree.session()
