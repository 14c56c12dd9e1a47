"""Kills a cluster's leader again and again while a test works."""

import threading
import urllib.request
from contextlib import contextmanager

from tests.support.waiting import InThread, wait_until

#: A member closes its clients' connections when it has had no leader for two of these. On a busy machine, the
#: spared member must not.
SLOW_ELECTIONS = {"cluster": {"heartbeat_ms": 200, "election_ms": 5_000}}


@contextmanager
def leader_killed(cluster, every_s, spared=None):
    """Kills at once and then every `every_s`, and yields the list of the killed members, each of which is restarted.

    `spared` gives up the leadership instead.
    """
    killed, done = [], threading.Event()

    def kill():
        while not (killed and done.wait(every_s)):
            wait_until(lambda: cluster.leader() is not spared or _step_down(cluster, spared), ignoring=OSError)
            killed.append(cluster.kill_leader())
            cluster.start()

    killer = InThread(kill)
    try:
        yield killed
    finally:
        done.set()
        killer.result()
    assert killed
    print(f"the leader was killed {len(killed)} times")


def _step_down(cluster, leader):
    token = (leader.data_dir / "operator-token").read_text().strip()
    url = f"{leader.admin_url}/leader/transfer?to={cluster.followers()[0].number}"
    urllib.request.urlopen(urllib.request.Request(url, b"", {"Authorization": f"Bearer {token}"}), timeout=60).close()
