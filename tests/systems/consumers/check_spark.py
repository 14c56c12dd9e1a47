"""Spark's standalone HA: the active master outlasts failovers, and the standby recovers its worker and application."""

import json
import re
from pathlib import Path

import pytest

from tests.systems.consumers import packages
from tests.systems.consumers.failovers import SLOW_ELECTIONS, leader_killed
from tests.systems.consumers.web import eventually, fetch
from znoded.testing.ports import free_port

pytestmark = pytest.mark.tier("consumers")


OPENED = ("java.lang", "java.lang.invoke", "java.nio", "java.util", "sun.nio.ch")
SETTINGS = {
    "deploy.recoveryMode": "ZOOKEEPER",
    "master.rest.enabled": "false",
    "driver.host": "127.0.0.1",
    "executor.memory": "512m",
    "executor.extraJavaOptions": "-XX:TieredStopAtLevel=1",
}


def state(web_port):
    return json.loads(fetch(web_port, "/json/"))


@pytest.mark.znoded(config=SLOW_ELECTIONS)
def test_a_standby_master_takes_over(znoded_cluster, start, tmp_path):
    (tmp_path / "jars").symlink_to(packages.spark_jars())
    (tmp_path / "RELEASE").touch()
    settings = SETTINGS | {"deploy.zookeeper.url": znoded_cluster.hosts, "local.dir": tmp_path}
    java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx1g", "-cp", f"{tmp_path}/jars/*"]
    java += [f"--add-opens=java.base/{name}=ALL-UNNAMED" for name in OPENED]
    java += [f"-Dspark.{name}={value}" for name, value in settings.items()]
    environment = {"SPARK_HOME": str(tmp_path), "SPARK_LOCAL_IP": "127.0.0.1", "SPARK_SCALA_VERSION": "2.13"}

    def daemon(name, kind, port, web_port, *arguments):
        listeners = "--host", "127.0.0.1", "--port", port, "--webui-port", web_port
        return start(name, [*java, f"org.apache.spark.deploy.{kind}", *listeners, *arguments], **environment)

    ports, (first, second) = (free_port(), free_port()), (free_port(), free_port())
    url = f"spark://127.0.0.1:{ports[0]},127.0.0.1:{ports[1]}"
    active = daemon("active", "master.Master", ports[0], first)
    eventually(lambda: state(first)["status"] == "ALIVE")
    daemon("standby", "master.Master", ports[1], second)
    daemon("worker", "worker.Worker", free_port(), free_port(), "--cores", 1, "--memory", "1g", url)
    source = Path(__file__).with_name("SparkJobs.java")
    application = start("application", [*java, "-Dspark.ui.enabled=false", source, url], **environment)
    output = tmp_path / "application.log"

    def run_job(size):
        application.stdin.write(b"%d\n" % size)
        application.stdin.flush()
        eventually(lambda: f"counted {size}." in output.read_text())

    run_job(1)
    print(re.search(r"^Spark \S+$", output.read_text(), re.MULTILINE)[0])
    before = eventually(lambda: state(first))
    assert eventually(lambda: state(second))["status"] == "STANDBY"

    # Curator's LeaderLatch gives up the leadership at any disconnect, and Spark's master then exits.
    with leader_killed(znoded_cluster, every_s=3, spared=member_of(znoded_cluster)) as killed:
        size = 1
        while len(killed) < 3:
            run_job(size := size + 1)
    assert [state(first)["status"], state(second)["status"]] == ["ALIVE", "STANDBY"]

    active.kill()
    znoded_cluster.kill_leader()
    eventually(lambda: state(second)["status"] == "ALIVE")
    after = state(second)
    assert [(each["id"], each["state"]) for each in after["workers"]] == [(before["workers"][0]["id"], "ALIVE")]
    assert [(each["id"], each["state"]) for each in after["activeapps"]] == [(before["activeapps"][0]["id"], "RUNNING")]
    run_job(size + 1)


def member_of(cluster):
    """The member that the active master, whose latch is the oldest, is connected to."""
    sessions = json.loads(fetch(cluster.leader().admin_port, "/sessions"))["sessions"]
    latches = {path[-10:]: each["member"] for each in sessions for path in each["ephemerals"] if "latch" in path}
    return cluster[latches[min(latches)] - 1]
