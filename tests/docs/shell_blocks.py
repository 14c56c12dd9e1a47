"""Runs the shell blocks of a page as a reader would, with the test's paths and addresses in place of the page's."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Mapping
from textwrap import dedent

from tests.support.server_process import ROOT

ZNODED = 'znoded() { "$PYTHON" -c "import sys; from znoded.command import main; sys.exit(main())" "$@"; }\n'


class ShellBlocks:
    """`not_run` are the blocks of the page that no call has run yet."""

    def __init__(self, page: str) -> None:
        text = (ROOT / "docs" / page).read_text()
        self._blocks = [dedent(block) for block in re.findall(r"^ *```sh\n(.*?)^ *```$", text, re.M | re.S)]
        self.not_run = set(self._blocks)

    def run(self, words: str, replacements: Mapping[str, object]) -> str:
        """The output of the first block that has these words, which must succeed."""
        block = next(block for block in self._blocks if words in block)
        self.not_run.discard(block)
        script = re.sub("|".join(map(re.escape, replacements)), lambda found: str(replacements[found[0]]), block)
        done = subprocess.run(
            ["bash", "-e", "-o", "pipefail", "-c", ZNODED + script],
            env={**os.environ, "PYTHON": sys.executable, "PYTHONPATH": str(ROOT), "no_proxy": "*"},
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
        assert done.returncode == 0, f"{script}\n{done.stderr}"
        return done.stdout
