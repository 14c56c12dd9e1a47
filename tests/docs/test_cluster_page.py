"""The configuration file of docs/operate/cluster.md is usable."""

import re

from tests.support.server_process import ROOT
from znoded.config import load_toml


def test_the_file_configures_three_members(tmp_path):
    text, with_zones = re.findall(r"```toml\n(.*?)```", (ROOT / "docs/operate/cluster.md").read_text(), re.DOTALL)
    (tmp_path / "cluster.secret").touch(mode=0o600)
    (tmp_path / "cluster.secret").write_text("5e" * 32)
    (tmp_path / "znoded.toml").write_text(text.replace("/etc/znoded", str(tmp_path)))
    assert sorted(load_toml(str(tmp_path / "znoded.toml")).cell.members) == [1, 2, 3]
    (tmp_path / "znoded.toml").write_text(with_zones)
    assert load_toml(str(tmp_path / "znoded.toml")).zone == "a"
