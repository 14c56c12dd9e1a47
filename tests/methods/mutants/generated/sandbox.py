"""Runs workers under bubblewrap, since a mutant may delete any file, signal any process or dial any host.

A worker has its own processes, network, temporary files and copy of `znoded/`. The rest is read-only.
"""

import multiprocessing
import os
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from queue import SimpleQueue

from tests.layout import ROOT
from tests.methods.mutants.generated.bytecode import compiled_path


class WorkerError(Exception):
    """A worker has exited. The message is the end of its output."""


@contextmanager
def _worker(test_files, bytecode):
    """Start a worker, and yield a function that calls one of its methods."""
    ours, theirs = multiprocessing.Pipe()
    with ours, tempfile.TemporaryDirectory() as directory, tempfile.TemporaryFile() as output:
        copy = shutil.copytree(ROOT / "znoded", Path(directory, "znoded"))
        for file, content in bytecode.items():
            compiled_path(Path(directory, file)).write_bytes(content)
        (hypothesis_cache := ROOT / ".hypothesis").mkdir(exist_ok=True)
        command = [
            "bwrap", "--unshare-pid", "--as-pid-1", "--unshare-net", "--new-session", "--die-with-parent",
            "--ro-bind", "/", "/", "--dev", "/dev", "--proc", "/proc", "--tmpfs", "/run", "--tmpfs", "/tmp",
            "--chmod", "1777", "/tmp", "--ro-bind", sys.prefix, sys.prefix, "--ro-bind", ROOT, ROOT,
            "--bind", copy, ROOT / "znoded", "--bind", hypothesis_cache, hypothesis_cache, "--chdir", ROOT,
            sys.executable, "-m", "tests.methods.mutants.generated.worker", str(theirs.fileno()), *test_files,
        ]  # fmt: skip
        streams = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
        with theirs:
            environment = os.environ | {"TMPDIR": "/tmp", "PYTHONHASHSEED": "1"}
            process = subprocess.Popen(command, env=environment, pass_fds=[theirs.fileno()], **streams)

        def call(method, *arguments):
            try:
                ours.send((method, arguments))
                return ours.recv()
            except (EOFError, OSError):
                process.wait()
                output.seek(0)
                raise WorkerError(output.read()[-4000:].decode(errors="replace")) from None

        try:
            yield call
        finally:
            process.kill()
            process.wait()


def map_in_workers(function, tasks, jobs, test_files, bytecode):
    """Yield `function(call, task)` for each task. The workers have collected `test_files`, and import `bytecode`."""
    idle = SimpleQueue()

    def run(task):
        call = idle.get()
        try:
            return function(call, task)
        finally:
            idle.put(call)

    with ThreadPoolExecutor(jobs) as threads, ExitStack() as workers:
        for _ in range(min(jobs, len(tasks))):
            idle.put(workers.enter_context(_worker(test_files, bytecode)))
        yield from threads.map(run, tasks)
