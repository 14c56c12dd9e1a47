"""Which paths would count against a watcher's limits."""

from znoded.watches.table import Watches


def test_a_path_counts_once_however_it_is_watched():
    watches = Watches()
    watches.add_children(b"/a", "watcher")
    assert watches.usage_with([b"/a", b"/b", b"/b"], "watcher") == ({b"/b"}, 2, 4)
    assert watches.usage_with([b"/a"], "other") == ({b"/a"}, 1, 2)
