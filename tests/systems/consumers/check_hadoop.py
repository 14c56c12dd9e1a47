"""Hadoop's high availability: a killed and a paused NameNode or ResourceManager are replaced, and nothing is lost."""

import re
from contextlib import suppress

import pytest

from tests.systems.consumers.failovers import leader_killed
from tests.systems.consumers.hadoop import NODES, Hdfs, Yarn, other
from tests.systems.consumers.web import eventually

pytestmark = pytest.mark.tier("consumers")


#: A new leader gives each session its full timeout again, which is 10 s in Hadoop. With less time between two kills,
#: the session of a dead daemon would never expire.
OUTLASTS_A_SESSION_S = 15
MAX_PAUSES = 8


def test_hdfs_fails_over(service, start, tmp_path):
    hdfs, acknowledged = Hdfs(start, tmp_path, service.hosts), set()

    def write(node):
        name = f"directory-{len(acknowledged)}"
        eventually(lambda: hdfs.make_directory(node, name))
        acknowledged.add(name)

    first = hdfs.active()
    second = other(first)
    eventually(lambda: hdfs.state(second) == "standby")
    with leader_killed(service, every_s=2) as killed:
        eventually(lambda: write(first) or len(killed) >= 3)
    assert "Session expired" not in hdfs.log(f"zkfc-{first}")
    assert [hdfs.state(first), hdfs.state(second)] == ["active", "standby"]

    with leader_killed(service, OUTLASTS_A_SESSION_S):
        hdfs.pause(f"zkfc-{first}")
        hdfs.pause(first)
        write(hdfs.active([second]))

        hdfs.resume(first)  # its controller still sleeps, so nobody tells it that it has been replaced
        with pytest.raises(OSError):  # noqa: PT011
            hdfs.make_directory(first, "fenced")
        eventually(lambda: "is less than the last promised epoch" in hdfs.log(first))
        eventually(hdfs.processes[first].poll)
        hdfs.resume(f"zkfc-{first}")
        hdfs.launch(first)
        eventually(lambda: hdfs.state(first) == "standby")
        write(second)
        assert hdfs.directories(second) == acknowledged

        hdfs.processes[f"zkfc-{second}"].kill()
        hdfs.processes[second].kill()
        write(hdfs.active([first]))
    assert hdfs.directories(first) == acknowledged
    print(f"{len(acknowledged)} directories were acknowledged and read back")


def test_yarn_fails_over(service, start, tmp_path):
    """The active one may change at any kill of the leader: a write that Curator repeats can fail with NodeExists."""
    yarn, acknowledged, fenced = Yarn(start, tmp_path, service.hosts), {}, set()

    def submit(nodes):
        node = yarn.active(nodes)
        yarn.submit(node, application := yarn.new_id(node))
        return stored_state(application, nodes) == "ACCEPTED" and application

    def kill(application, nodes):
        yarn.kill(yarn.active(nodes), application)
        return stored_state(application, nodes) == "KILLED"

    def stored_state(application, nodes):
        def settled():
            state = yarn.applications(yarn.active(nodes)).get(application, "lost")
            return state in ("ACCEPTED", "KILLED", "FAILED", "lost") and state

        return eventually(settled)

    def write(nodes=NODES):
        """Submits two applications, and kills the second."""
        for _ in range(2):
            acknowledged[application := eventually(lambda: submit(nodes))] = "ACCEPTED"
        eventually(lambda: kill(application, nodes))
        acknowledged[application] = "KILLED"

    def check_applications(nodes):
        known = {each: stored_state(each, nodes) for each in [*acknowledged, *fenced]}
        assert known == acknowledged | dict.fromkeys(fenced, "lost")

    def is_refused_after_a_pause():
        old = yarn.active()
        application = eventually(lambda: yarn.new_id(old))
        yarn.pause(old)
        write([other(old)])
        log_size = len(yarn.log(old))
        yarn.resume(old)
        with suppress(OSError):
            yarn.submit(old, application)
        fenced.add(application)
        eventually(lambda: "Transitioned to standby state" in yarn.log(old)[log_size:])
        check_applications(NODES)
        return re.search(r"STATE_STORE_FENCED, caused by .* NoAuth", yarn.log(old)[log_size:])

    write()
    with leader_killed(service, every_s=2) as killed:
        eventually(lambda: write() or len(killed) >= 3)
    with leader_killed(service, OUTLASTS_A_SESSION_S):
        # A resumed one may learn that its session has expired before it writes. Then the ACL is not tested.
        assert any(is_refused_after_a_pause() for _ in range(MAX_PAUSES))
        old = yarn.active()
        yarn.processes[old].kill()
        write([other(old)])
        check_applications([other(old)])
    print(f"{len(acknowledged)} applications were acknowledged and read back; pauses: {len(fenced)}")
