"""The table of releases in docs/operate/upgrades.md."""

from tests.contract.upgrade.conftest import COMMITS
from tests.contract.upgrade.page import PAGE


def test_the_page_names_the_commits_that_the_upgrade_tests_install():
    text = PAGE.read_text()
    assert [version for version, commit in COMMITS.items() if f"| {version}.0 | `{commit}" not in text] == []
