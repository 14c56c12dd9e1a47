"""An operator who follows the manual, and the record of what each change took."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import accumulate
from pathlib import Path

from tests.support.server_process import ROOT
from tests.systems.ansible.machines import SERVERS, Machines

FIRST_DAY, CHANGES = (ROOT / "docs/operate" / name for name in ("cluster.md", "changes.md"))
GIT_USER = "git config --global user.name test; git config --global user.email test@example\n"


def blocks(page: Path, heading: str, language: str = "sh") -> list[str]:
    """Return the code blocks of a page's section."""
    section = page.read_text().partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    found = re.findall(rf"^```{language}\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)
    assert found, f"{page} has no {language} block under {heading!r}"
    return found


def installation(page: Path) -> str:
    """Return the commands of the first day that follow the program's installation."""
    return "".join(blocks(page, "2. Write the cluster's files") + blocks(page, "3. Install the bundles"))


@dataclass
class Step:
    """A row of the report."""

    name: str
    edits: int = 0
    commands: int = 0
    restarts: int = 0
    seconds: int = 0


class Operator:
    """Works in ~/prod with the superuser's profile. Only `edit` and `type` count for a step."""

    def __init__(self, machines: Machines) -> None:
        self._machines, self.machine = machines, machines["operator"]
        self.directory = self.machine.home / "prod"
        self.steps: list[Step] = []
        (self.roll_out,) = blocks(CHANGES, "Roll out")

    def run(self, script: str) -> str:
        return self.machine.run(self._in_directory(script))

    def is_refused(self, script: str, reason: str) -> None:
        """Check that a script fails, and that its output matches `reason`."""
        status, output = self.machine.attempt(self._in_directory(script))
        assert status != 0, output
        assert re.search(reason, output), output

    @staticmethod
    def _in_directory(script: str) -> str:
        return f"cd ~/prod; export ZNODED_PROFILE=~/prod/admin.toml\n{script}"

    def type(self, commands: str) -> None:
        self.steps[-1].commands += len(re.split(r"\n|&&|;", commands.strip()))
        self.run(commands)

    def edit(self, diff: str) -> None:
        """Apply a diff block to cluster.toml."""
        self.steps[-1].edits += 1
        lines = diff.splitlines(keepends=True)
        old, new = ("\n" + "".join(line[1:] for line in lines if line[0] != other) for other in "+-")
        file = self.directory / "cluster.toml"
        assert file.read_text().count(old) == 1, f"{diff}does not fit\n{file.read_text()}"
        file.write_text(file.read_text().replace(old, new))

    @contextmanager
    def expecting(self, starts: str = "", restarts: str = "", stops: str = "") -> Iterator[None]:
        """Check that only these machines' servers start or stop, each once, and that no two restarts overlap."""
        began_s = time.monotonic()
        yield
        events = {name: [each for each in self._machines[name].states() if each[0] > began_s] for name in SERVERS}
        start, stop = ["activating", "active"], ["deactivating", "inactive"]
        kinds = (starts, start), (restarts, stop + start), (stops, stop)
        expected = {name: states for names, states in kinds for name in names.split()}
        seen = {name: [state for _, state in each] for name, each in events.items() if each}
        assert seen == expected, f"expected {expected}, saw {seen}"
        in_order = sorted(event for name in restarts.split() for event in events[name])
        down = accumulate((state == "deactivating") - (state == "active") for _, state in in_order)
        assert max(down, default=0) <= 1, f"two servers restarted at once: {events}"

    @contextmanager
    def step(self, name: str, starts: str = "", restarts: str = "", stops: str = "") -> Iterator[None]:
        """Record a change, which may take one edit and two commands, and must leave a healthy cluster."""
        self.steps.append(step := Step(name))
        began_s = time.monotonic()
        with self.expecting(starts, restarts, stops):
            yield
        step.restarts, step.seconds = len(restarts.split()), round(time.monotonic() - began_s)
        assert step.edits <= 1, step
        assert step.commands <= 2, step
        self.run("znoded status")
        self.check_second_run()

    def check_second_run(self) -> None:
        with self.expecting():
            output = self.run(self.roll_out)
        assert set(re.findall(r" changed=(\d+) ", output)) == {"0"}, output

    def voters(self) -> str:
        """Return the names of the members' machines, after checking that all vote."""
        members = json.loads(self.run("znoded members --json"))["members"]
        assert {member["phase"] for member in members} == {"voter"}, members
        return " ".join(sorted(member["peer"].partition(".")[0] for member in members))

    def report(self) -> str:
        rows = [("change", "edits", "commands", "restarts", "seconds"), *(vars(step).values() for step in self.steps)]
        return "\n".join("{:<28}{:>10}{:>10}{:>10}{:>10}".format(*row) for row in rows)
