"""What a test leaves behind is named and ended, and nothing else is."""

import subprocess
import threading
import time

from tests.support.leftovers import Leftovers


def test_a_thread_and_an_orphan_are_named_and_ended():
    def loop():
        while True:
            time.sleep(0.01)

    leftovers = Leftovers()
    (thread := threading.Thread(target=loop, name="forgotten", daemon=True)).start()
    orphan = "(echo; read line <&3) &"
    with subprocess.Popen(f"exec 3<&0; {orphan}", shell=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as shell:
        shell.stdout.readline()
        shell.wait()
        assert leftovers.end(grace_s=0) == ["thread forgotten", f"process /bin/sh -c {shell.args}"]
        assert shell.stdout.read() == b""
    thread.join()


def test_what_is_older_or_shared_or_ends_by_itself_is_left_alone():
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as older:
        leftovers = Leftovers(lambda: [shared.pid])
        with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as shared:
            threading.Timer(0.1, int).start()
            assert leftovers.end() == []
            assert (older.poll(), shared.poll()) == (None, None)
