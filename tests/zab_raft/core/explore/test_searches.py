"""The small searches are complete, reach their situations, and find no fault in the core."""

import pytest

from tests.zab_raft.core.explore import situations
from tests.zab_raft.core.explore.bounds import MEMBER_KINDS, NETWORK_KINDS
from tests.zab_raft.core.explore.search import Explorer
from tests.zab_raft.core.explore.searches import LARGE, SMALL

pytestmark = pytest.mark.tier("ci")


@pytest.mark.parametrize("search", SMALL, ids=lambda search: search.name)
def test_a_small_search_finds_no_fault(search):
    assert Explorer(search).run(samples=2).states > 1


def test_some_search_must_reach_each_situation_and_kind_of_event():
    wanted = set().union(*(search.wanted for search in SMALL + LARGE))
    assert wanted == {*situations.BY_VIEWS, *situations.BY_TRACE, *MEMBER_KINDS, *NETWORK_KINDS}


def test_searches_have_names_of_their_own():
    assert len({search.name for search in SMALL + LARGE}) == len(SMALL + LARGE)
