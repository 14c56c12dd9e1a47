"""The table of releases in docs/operate/upgrades.md."""

from tests.contract.upgrade.conftest import COMMITS, LAST
from tests.contract.upgrade.page import PAGE


def test_the_page_names_the_commit_that_the_upgrade_tests_install():
    assert f"| {LAST}.0 | `{COMMITS[LAST]}" in PAGE.read_text()
