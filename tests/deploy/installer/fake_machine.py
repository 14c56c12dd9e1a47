"""A machine below a temporary root, for the installer in this process. It runs no command and dials no address."""

import os
import shutil
from io import BytesIO
from pathlib import Path
from subprocess import CompletedProcess

from znoded.deploy.installer.__main__ import main
from znoded.deploy.installer.system import Paths

CONFIGURATION = """member = 1
data_dir = "data"
tick_ms = 2000
backup.s3_endpoint = "https://s3.invalid"
client.tls.listen = ":2281"
[cluster.members]
1.peer = "one.invalid:2888"
2.peer = "two.invalid:2888"
"""
BUNDLE = {
    "znoded.toml": CONFIGURATION,
    "znoded.service": "unit",
    "member-1.crt": "own",
    "member-1.key": "key",
    "ca.crt": "ca\n",
}


class FakeMachine:
    """A command fails if it has a word of `failing`. `events` has the starts, stops and installations of one run."""

    def __init__(self, root, monkeypatch):
        self.root = root
        self.paths = Paths(*(root / name for name in Paths._fields))._replace(program=root / "venv/bin/znoded")
        self.bundle, self.etc, self.data = self.paths.bundle, self.paths.etc, self.paths.state / "data"
        self.is_running = self.is_enabled = False
        self.failing, self.listening, self.owners, self.uid, self.members = set(), set(), {}, "0", ""
        self.release = "0.10.0"
        self.bundle.mkdir()
        self.paths.program.parent.mkdir(parents=True)
        self.paths.program.touch()
        for name, text in BUNDLE.items():
            (self.bundle / name).write_text(text)
        monkeypatch.chdir(root)
        monkeypatch.setattr("subprocess.run", self._run)
        monkeypatch.setattr("socket.create_connection", self._connect)

    def install(self, options=""):
        """Return the exit status and the events."""
        self.events, umask = [], os.umask(0o077)
        try:
            return main("member-1", *map(str, self.paths), *options.split()), self.events
        finally:
            os.umask(umask)
            os.chdir(self.root)

    def _connect(self, address, _timeout_s):
        if address not in self.listening:
            raise ConnectionRefusedError
        return BytesIO()

    def _run(self, command, **_options):
        words = [Path(command[0]).name, *map(str, command[1:])]
        if self.failing.intersection(words) or ("is-active" in words and not self.is_running):
            return CompletedProcess(command, 1, "", "it failed")
        self._carry_out(words)
        outputs = {("id", "-u"): self.uid, ("znoded", "--version"): f"znoded {self.release}\n"}
        return CompletedProcess(command, 0, outputs.get(tuple(words), self.members), "")

    def _own(self, path):
        assert Path(path).is_relative_to(self.root)
        return Path(path)

    def _carry_out(self, words):
        match words:
            case ["systemctl", "start" | "stop" as verb, "znoded"]:
                self.events += [verb] * (self.is_running != (verb == "start"))
                self.is_running = verb == "start"
            case ["systemctl", "enable" | "disable" as verb, *options, "znoded"]:
                self.is_enabled = verb == "enable"
                self.is_running = self.is_enabled if "--now" in options else self.is_running
            case ["install", "-d", "-m", mode, *folders]:
                for folder in folders:
                    self._own(folder).mkdir(int(mode, 8), parents=True, exist_ok=True)
            case ["install", "-m", _, source, target]:
                shutil.copyfile(source, self._own(target))
            case ["mv", source, target]:
                self._own(source).rename(self._own(target))
            case ["chown", "-R", owner, *paths] | ["chown", owner, *paths]:
                self.owners |= dict.fromkeys(map(Path, paths), owner)
            case ["znoded", "restore", backup, "--data-dir", data, "--replace", *options]:
                given = dict(each.split("=") for each in options)
                key = Path(given["--identity"]).read_text() if "--identity" in given else None
                self.events.append((backup, key, given.get("--s3-endpoint")))
                self._own(f"{data}/meta").write_text("seed restore\n")
            case ["pip", _, _, "wheel", folder, *_]:
                Path(folder.removeprefix("--wheel-dir="), "znoded-9.whl").touch()
                self.events.append("build")
            case ["pip", _, _, verb, *options, last] if not any("--target" in each for each in options):
                self.events.append(f"{verb} {Path(last).name}")
