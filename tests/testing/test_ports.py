"""Test processes that run at the same time never get the same port."""

import itertools
import socket
import subprocess
import sys

from tests.support.server_process import ROOT
from znoded.testing import ports
from znoded.testing.ports import PORTS, free_port, release_ports

FROM_A_PLACE = """
import itertools, sys
from znoded.testing import ports
ports._indexes = itertools.count(int(sys.argv[1]))
print(ports.free_port())
"""


def test_another_process_skips_a_reserved_port_that_nothing_listens_on():
    ours = free_port()
    command = [sys.executable, "-c", FROM_A_PLACE, str(PORTS.index(ours))]
    theirs = int(subprocess.run(command, cwd=ROOT, capture_output=True, check=True).stdout)
    assert theirs in PORTS
    assert theirs != ours


def test_this_process_skips_its_own_reservations_and_ports_in_use(monkeypatch):
    reserved, used = free_port(), free_port()
    with socket.create_server(("127.0.0.1", used)):
        release_ports([used])
        places = itertools.chain(map(PORTS.index, (reserved, used)), ports._indexes)
        monkeypatch.setattr(ports, "_indexes", places)
        assert free_port() not in (reserved, used)
    assert used not in ports._reserved
