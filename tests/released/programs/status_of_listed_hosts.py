# Release: 0.5.0
"""With `--hosts` alone, `status` judges just those servers, as a script needs while one member is in maintenance."""

import json
import subprocess

from znoded.testing import Cluster


def status(members):
    command = ["znoded", "status", "--json", "--timeout", "120", "--hosts", ",".join(each.hosts for each in members)]
    done = subprocess.run(command, stdout=subprocess.PIPE)
    return done.returncode, json.loads(done.stdout)


with Cluster(config={"api": {"listen": ""}, "cluster": {"heartbeat_ms": 200, "election_ms": 3000}}) as cluster:
    cluster.followers()[0].kill()
    code, report = status(cluster.members)
    assert (code, report["healthy"]) == (1, False), report
    running, roles = [member for member in cluster.members if member.running], []
    while sorted(roles) != ["follower", "leader"]:
        code, report = status(running)
        roles = [row["role"] for row in report["members"] if not row["problem"] and not row.get("unfit")]
    assert code == 0, "status fails for a member that --hosts does not list"
