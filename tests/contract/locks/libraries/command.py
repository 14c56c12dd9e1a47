"""`znoded lock`."""

import signal
import subprocess
from contextlib import suppress
from pathlib import Path

from tests.cli.lock.lock_command import ZNODED, end_session, environment
from tests.contract.locks.libraries.base import Library
from znoded.library_core.tenure import Standing


class LockCommand(Library):
    """It counts as safe while a grandchild of its command can run."""

    SCRIPT = "(sh -c 'echo $ZNODED_TOKEN $$; read line'; true); true"

    def open(self):
        self.process = None

    def contend(self):
        """Do nothing, as the command opens its session itself."""

    def acquire(self, timeout_s=None):
        grace_s = self.options.grace_s
        options = [f"--timeout={self.options.timeout_s}", *([f"--grace={grace_s}"] if grace_s else [])]
        self.process = subprocess.Popen(
            [*ZNODED, "lock", self.path, *options, "--", "sh", "-c", self.SCRIPT],
            env=environment(self.hosts),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            start_new_session=True,
        )
        return super().acquire(timeout_s)

    def _acquire(self, _timeout_s):
        token, self.pid = map(int, self.process.stdout.readline().split())
        self.token = token

    def _release(self):
        self.process.stdin.close()
        self.process.wait()

    def cancel(self):
        self.process.send_signal(signal.SIGTERM)

    def standing(self):
        with suppress(OSError):
            status = dict(line.split(":", 1) for line in Path(f"/proc/{self.pid}/status").read_text().splitlines())
            # SIGKILL wakes a stopped process. It shows as running until it has exited, but runs none of its code.
            is_killed = int(status["ShdPnd"], 16) >> (signal.SIGKILL - 1) & 1 or not int(status["Threads"])
            state = "X" if is_killed else status["State"].split()[0]
            return {"T": Standing.JEOPARDY, "Z": Standing.LOST, "X": Standing.LOST}.get(state, Standing.SAFE)
        return Standing.LOST

    def close(self):
        if self.process:
            with self.process:
                end_session(self.process)
