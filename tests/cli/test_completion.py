"""Completion in bash. tests/interop has the other shells."""

from tests.cli.shells import check_completion
from znoded.cli.completion import safe_to_offer


def test_a_completed_name_is_one_inert_argument(znoded_server, tmp_path):
    check_completion("bash", znoded_server.hosts, tmp_path)


def test_a_shell_that_does_not_quote_gets_only_plain_names(monkeypatch):
    monkeypatch.setenv("_ZNODED_COMPLETE", "powershell_complete")
    assert safe_to_offer(["/a;b", "/a$(b)", "/a\u202eb", "/a-b"]) == ["/a-b"]
