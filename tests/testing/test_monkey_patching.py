"""`znoded.testing` under gevent's and eventlet's monkey-patching, before it is imported or after its servers start."""

import pytest

from tests.testing.programs import run_program

pytestmark = pytest.mark.tier("servers")


PROGRAM = """
import subprocess, sys
library, when = sys.argv[1:]

def patch():
    if library == "gevent":
        from gevent import monkey
        monkey.patch_all()
    else:
        import eventlet
        eventlet.monkey_patch()
    subprocess.run([sys.executable, "-S", "-c", ""], check=True)  # gevent now handles SIGCHLD

if when == "early":
    patch()
import kazoo.client
from znoded.testing import Cluster
with Cluster() as cluster:
    if when == "late":
        patch()
    from tests.testing.tour import tour
    tour(cluster)
assert not cluster.directory.exists()
print("done")
"""


@pytest.mark.parametrize("when", ["early", "late"])
@pytest.mark.parametrize("library", ["gevent", "eventlet"])
def test_every_operation_works(library, when):
    assert run_program(PROGRAM, library, when) == "done\n"
