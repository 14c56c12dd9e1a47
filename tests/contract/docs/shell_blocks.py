"""Runs the shell blocks of a page as a reader would, with the test's paths and addresses in place of the page's."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from textwrap import dedent

from tests.cli.running import Znoded
from tests.support.server_process import ROOT, ServerProcess

ZNODED = 'znoded() { "$PYTHON" -c "import sys; from znoded.command import main; sys.exit(main())" "$@"; }\n'
SUDO = 'sudo() { [ "$1" != -u ] || shift 2; "$@"; }\n'


def profile_of(member: ServerProcess, hosts: str = "") -> Path:
    """Write a profile that makes commands the superuser by this member's token."""
    path = member.directory / "profile.toml"
    path.write_text(f'hosts = "{hosts or member.address}"\ndata_dir = "{member.data_dir}"\n')
    return path


def run_commands(page: str, hosts: str) -> None:
    """Run the shell blocks of a page in this process. Each line must be a `znoded` command, and succeed."""
    blocks = re.findall(r"^```sh\n(.*?)^```$", (ROOT / "docs" / page).read_text(), re.M | re.S)
    for program, *arguments in map(shlex.split, "".join(blocks).splitlines()):
        assert program == "znoded"
        Znoded(hosts).ok(*arguments)


class ShellBlocks:
    """`not_run` are the blocks of the page that no call has run yet."""

    def __init__(self, page: str) -> None:
        text = (ROOT / "docs" / page).read_text()
        self._blocks = [dedent(block) for block in re.findall(r"^ *```sh\n(.*?)^ *```$", text, re.M | re.S)]
        self.not_run = set(self._blocks)

    def script(self, words: str, replacements: Mapping[str, object]) -> str:
        """The first block that has these words."""
        block = next(block for block in self._blocks if words in block)
        self.not_run.discard(block)
        pattern = "|".join(map(re.escape, replacements))
        return re.sub(pattern, lambda found: str(replacements.get(found[0], "")), block)

    def run(self, words: str, replacements: Mapping[str, object], profile: Path | None = None) -> str:
        """The output of that block, which must succeed."""
        script = (f"export ZNODED_PROFILE={profile}\n" if profile else "") + self.script(words, replacements)
        done = subprocess.run(
            ["bash", "-e", "-o", "pipefail", "-c", ZNODED + SUDO + script],
            env={**os.environ, "PYTHON": sys.executable, "PYTHONPATH": str(ROOT), "no_proxy": "*"},
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
        assert done.returncode == 0, f"{script}\n{done.stderr}"
        return done.stdout
