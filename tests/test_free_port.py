"""Test processes that run at the same time never get the same port."""

import subprocess
import sys

from tests.server_process import PORTS, ROOT, free_port

FROM_A_PLACE = """
import itertools, sys
from tests import server_process
server_process._places = itertools.count(int(sys.argv[1]))
print(server_process.free_port())
"""


def test_another_process_skips_a_reserved_port_that_nothing_listens_on():
    ours = free_port()
    command = [sys.executable, "-c", FROM_A_PLACE, str(PORTS.index(ours))]
    theirs = int(subprocess.run(command, cwd=ROOT, capture_output=True, check=True).stdout)
    assert theirs in PORTS
    assert theirs != ours
