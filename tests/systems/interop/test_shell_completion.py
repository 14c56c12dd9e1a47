"""Completion of znode paths in zsh and fish."""

import pytest

from tests.cli.shells import check_completion
from tests.support.server_process import ServerProcess

pytestmark = pytest.mark.tier("interop")


@pytest.mark.parametrize("shell", ["zsh", "fish"])
def test_a_completed_name_is_one_inert_argument(shell, parts, tmp_path):
    parts.program(shell, shell)
    with ServerProcess(tmp_path) as server:
        check_completion(shell, server.address, tmp_path)
