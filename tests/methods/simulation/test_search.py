"""Tests the seed search of `search.py`: saved seeds change the order of a search, but never its result."""

import pytest

from tests.methods.simulation import search

REACHED = {0: "", 1: "a", 2: "ab", 3: "c", 4: "abc"}


@pytest.fixture
def saved(tmp_path, monkeypatch):
    monkeypatch.setattr(search, "FIRST_SEEDS", tmp_path / "first_seeds.toml")
    monkeypatch.delenv(search.SAVE_VARIABLE, raising=False)
    return search.FIRST_SEEDS


@pytest.mark.parametrize(("first", "expected"), [([4], [4]), ([2], [2, 0, 1, 3]), ([99], [0, 1, 2, 3])])
def test_saved_seeds_run_first_and_the_others_only_if_needed(saved, first, expected):
    saved.write_text(text := f"case = {first}\n")
    tried = []
    assert not search.unreached("case", set("abc"), lambda seed: tried.append(seed) or REACHED[seed], REACHED)
    assert (tried, saved.read_text()) == (expected, text)


def test_a_search_fails_if_no_seed_succeeds(saved):
    saved.write_text("case = [4]\n")
    assert search.unreached("case", set("ad"), REACHED.get, REACHED) == {"d"}
    assert not search.any_seed("case", lambda seed: False, REACHED)


def test_only_the_needed_seeds_are_saved(saved, monkeypatch):
    saved.write_text("other = [7]\n")
    monkeypatch.setenv(search.SAVE_VARIABLE, "1")
    search.unreached("case", set("abc"), REACHED.get, REACHED)
    assert saved.read_text() == "case = [2, 3]\nother = [7]\n"
