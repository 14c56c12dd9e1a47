# Release: 0.7.0
"""A used cluster starts beside an old `version-2`, also at a member that missed every write and completes a quorum."""

import subprocess

from znoded.testing import Cluster


def znoded(member, *arguments):
    return subprocess.check_output(["znoded", *arguments, "--timeout", "120", "--hosts", member.hosts])


with Cluster(config={"cluster": {"heartbeat_ms": 200, "election_ms": 3000}}) as cluster:
    leader, (late, other) = cluster.leader(), cluster.followers()
    late.stop()
    znoded(leader, "create", "/colour", "blue")
    other.stop()
    for member in (late, other):
        (member.data_dir / "version-2").mkdir()
        (member.data_dir / "version-2" / "snapshot.1f").write_bytes(b"left over")
        member.start()
        assert znoded(member, "get", "/colour").strip() == b"blue"
    znoded(cluster.leader(), "status")
