"""Which logs are kept when a separate log directory is set aside again and again."""

import pytest

from znoded.zab_raft.replica.recovery.rejoin import FOLDER, move_log
from znoded.zab_raft.storage.files import Files


@pytest.mark.parametrize(("keeps_all", "kept"), [(False, "ad"), (True, "abcd")])
def test_the_first_and_the_latest_log_are_kept_or_all(tmp_path, keeps_all, kept):
    (tmp_path / "log").mkdir()
    for text in "abcd":
        for name in "log/segment", "owner":
            (tmp_path / name).write_text(text)
        (place,) = move_log(Files(), str(tmp_path), keeps_all)
        assert (tmp_path / place / "owner").read_text() == text
        assert move_log(Files(), str(tmp_path), keeps_all) == []
    assert sorted(each.read_text() for each in (tmp_path / FOLDER).glob("*/log/segment")) == list(kept)
