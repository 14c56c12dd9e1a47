"""Completion in bash. tests/systems/interop has the other shells."""

import pytest

from tests.cli.shells import check_completion
from znoded.cli.completion import safe_to_offer


@pytest.mark.tier("servers")
def test_a_completed_name_is_one_inert_argument(znoded_server, tmp_path):
    check_completion("bash", znoded_server.hosts, tmp_path)


def test_a_shell_that_does_not_quote_gets_only_plain_names(monkeypatch):
    monkeypatch.setenv("_ZNODED_COMPLETE", "powershell_complete")
    assert safe_to_offer(["/a;b", "/a$(b)", "/a\u202eb", "/a-b"]) == ["/a-b"]


def test_no_name_with_a_direction_character_or_a_line_separator_is_offered(monkeypatch):
    monkeypatch.setenv("_ZNODED_COMPLETE", "bash_complete")
    names = [f"/a{each}b" for each in "\u00a0\u200c\u3000\t\x1c\x85\u061c\u200e\u2028\u2029\u202e\u2066"]
    assert safe_to_offer(names) == names[:3]
