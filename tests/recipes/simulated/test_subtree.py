"""A copy of a subtree is of one moment, and has limits."""

import pytest

from znoded.library_core import config_cache
from znoded.recipes import ConfigUnavailable, subtree

TREE = {"": b"r", "a": b"22", "a/b": b"333", "c": b""}


@pytest.fixture(autouse=True)
def tree(other):
    for name, data in TREE.items():
        other.create(f"/app/{name}", data)


def read(client, on_answer=id):
    def result(answer):
        on_answer(answer.get())
        return answer.get()

    return subtree.Subtree(client, "/app", id, result).read()


def test_a_znode_that_is_deleted_after_its_parent_was_read_is_left_out(client, other):
    copy = read(client, lambda answer: answer == ["b"] and other.delete("/app/a/b"))
    assert copy == {"": b"r", "a": b"22", "c": b""}


def test_a_subtree_that_never_rests_is_refused(client, other):
    with pytest.raises(ConfigUnavailable, match=r"/app.* 20 "):
        read(client, lambda answer: answer == ["b"] and other.set("/app/a", b"22"))
    assert other.exists("/app/a").version == 20


@pytest.mark.parametrize(("limit", "size"), [("MAX_ZNODES", 4), ("MAX_BYTES", 6)])
def test_a_subtree_may_reach_a_limit_but_not_pass_it(client, monkeypatch, limit, size):
    monkeypatch.setattr(subtree, "WINDOW", 1)
    monkeypatch.setattr(config_cache, limit, size)
    assert list(read(client).items()) == list(TREE.items())
    monkeypatch.setattr(config_cache, limit, size - 1)
    pytest.raises(ConfigUnavailable, read, client).match("/app")
