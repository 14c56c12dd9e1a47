"""Saves the files that a release's commands and libraries write, each with a `report.json` of what they hold."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path

from kazoo.security import make_acl

from tests.contract.stored import machine
from tests.contract.stored.freeze_data import PEERS, server_of
from tests.contract.stored.release import Release, save
from tests.contract.stored.servers import SUPERUSER, connected, znodes

HOSTS = [peer.partition(":")[0] for peer in PEERS.values()]
VALUES = {"text": b"green", "binary": bytes(range(256)), "empty": b"", "deep/größe": "ü".encode()}

GUARD = """
import json, sqlite3
from znoded.fencing import FencingGuard
guard, connection = FencingGuard(*sys.argv[2:]), sqlite3.connect(sys.argv[1], isolation_level=None)
guard.create_table(connection)
for name, token in ("report", 5), ("report", 7), ("größe 'a'", 1 << 62):
    connection.execute("BEGIN")
    guard.check(connection, name, token)
    connection.execute("COMMIT")
print(json.dumps({name: guard.highest(connection, name) for name in ("report", "größe 'a'")}))
"""
CACHED_CONFIG = """
import json
from kazoo.client import KazooClient
from znoded.recipes import CachedConfig
client = KazooClient(sys.argv[1])
client.start(60)
with CachedConfig(client, "/app", cache_file=sys.argv[2]) as config:
    print(json.dumps({name: value.hex() for name, value in config.value.items()}))
client.stop()
"""
#: It exits without closing, so that the znodes stay.
RECIPES = """
import dataclasses, json, os, time
from kazoo.client import KazooClient
from znoded.recipes import Discovery, Registration, Shards
client = KazooClient(sys.argv[1], timeout=3600)
client.start(60)
Registration(client, "/services/billing", "10.0.0.7", 8000, payload={"zone": "größe"}).start()
Registration(client, "/services/billing", "10.0.0.8", metadata={"zone": "b"}).start()
with Discovery(client, "/services/billing", cache_file=sys.argv[2]) as billing:
    instances = [dataclasses.asdict(each) for each in billing.instances]
worker = Shards(client, "/senders", sys.argv[3:], lambda shard, lease, stop: stop.wait()).start()
while len(worker.leases) < len(sys.argv[3:]):
    time.sleep(0.05)
print(json.dumps({"instances": instances, "shards": sys.argv[3:]}), flush=True)
os._exit(0)
"""
PLAN = """
import dataclasses, json, pathlib
from znoded.migrate.in_place.plan import make_plan
from znoded.migrate.in_place.work_dir import WorkDir
work_dir = WorkDir(pathlib.Path(sys.argv[2]))
work_dir.write_plan(make_plan(sys.argv[1], 21900, None, None, None))
print(json.dumps(dataclasses.asdict(work_dir.read_plan())))
"""
#: What the playbook's last step writes.
DEPLOYED = """
import dataclasses, importlib, json
facts = importlib.import_module(sys.argv[1])
print(json.dumps(dataclasses.asdict(facts.Deployment(sys.argv[2], tuple(sys.argv[3:])))))
"""


def _fill(hosts: str) -> None:
    with connected(hosts) as client:
        for name, value in VALUES.items():
            client.create(f"/app/{name}", value, makepath=True)


def _read(hosts: str, path: str) -> dict:
    with connected(hosts) as client:
        return znodes(client, path)


def freeze_guard(release: Release, work: Path, out: Path) -> None:
    paramstyle = [] if release.since("0.6") else ["qmark"]
    save(out / "report.json", json.loads(release.program(GUARD, out / "tokens.sqlite", *paramstyle)))


def freeze_cached_config(release: Release, work: Path, out: Path) -> None:
    with server_of(release, work, {}) as server:
        _fill(server.address)
        save(out / "report.json", json.loads(release.program(CACHED_CONFIG, server.address, out / "cache")))


def freeze_recipes(release: Release, work: Path, out: Path) -> None:
    with server_of(release, work, {}) as server:
        report = release.program(RECIPES, server.address, out / "cache", "eu", "us", "größe", "10")
        server.kill()
    save(out / "report.json", json.loads(report))
    shutil.copytree(server.data_dir, out / "data")


def freeze_tenant_dump(release: Release, work: Path, out: Path) -> None:
    with server_of(release, work, {}) as server:
        _fill(server.address)
        options = "--hosts", server.address, "--auth", f"digest:{SUPERUSER}"
        release.znoded("tenant", "set", "app", "--grant", "writer", "ip:192.0.2.0/24", *options)
        release.znoded("dump", "/app", "--output", out / "dump.json", *options)
        save(out / "report.json", _read(server.address, "/app"))


def freeze_plan(release: Release, work: Path, out: Path) -> None:
    (work / "zookeeper").mkdir()
    (work / "zookeeper/myid").write_text("1\n")
    servers = "".join(f"server.{number}={host}:21888:21889\n" for number, host in enumerate(HOSTS, 1))
    (work / "zoo.cfg").write_text(f"dataDir={work}/zookeeper\nclientPort=21881\ninitLimit=10\nsyncLimit=5\n{servers}")
    save(out / "report.json", json.loads(release.program(PLAN, work / "zoo.cfg", out)))


def freeze_init(release: Release, work: Path, out: Path) -> None:
    """From 0.7 with a revoked client and an installed member, and from 0.8 with the record of a roll-out."""
    directory = out / "cluster"
    options = "--proxies", "127.0.124.4", "--clients", "app,gone", "--days", 3650
    release.znoded("init", directory, "--hosts", ",".join(HOSTS), *options)
    report = {"home": str(out), "peers": [f"{host}:2888" for host in HOSTS], "hosts": HOSTS}
    if release.since("0.7"):
        shutil.copy(directory / "gone.crt", out / "revoked.crt")
        release.znoded("certs", directory, "--revoke", "gone")
        output = machine.install(out, release.python.with_name("znoded"))
        assert output.endswith("status 0\n"), output
        shutil.move(out / machine.ETC, work / "etc")
        shutil.rmtree(out / "machines")
        shutil.copytree(work / "etc", out / machine.ETC)
        (out / "output-0").unlink()
    if release.since("0.8"):
        facts = "znoded.deploy.installer.facts" if release.since("0.10") else "znoded.installer.facts"
        report["cluster_id"] = "0123456789abcdef" * 2
        (directory / "deployed").write_text(release.program(DEPLOYED, facts, report["cluster_id"], *report["peers"]))
    save(out / "report.json", report)


def freeze_undo(release: Release, work: Path, out: Path) -> None:
    """An undo from a partial dump, as the history has no room, and then two from the history.

    The server is a cluster of one, because a standalone server drops its history by the date.
    """
    with server_of(release, work, {"member": 1, "cluster": {"members": {"1": {"peer": PEERS[1]}}}}) as server:
        _fill(server.address)
        (work / "files").mkdir()
        with connected(server.address) as client:
            client.set_acls("/app/text", [make_acl("world", "anyone", read=True, write=True)])
            for name in "abcd":
                client.create(f"/large/{name}", name.encode() * 400_000, makepath=True)
                (work / "files" / name).write_text("replaced")
        before, undos = _read(server.address, "/"), []
        for command in ("apply", "/large", work / "files"), ("mv", "/app/deep", "/moved"), ("rm", "-r", "/app"):
            options = "--hosts", server.address, "--admin", server.admin_url
            printed = release.run(release.python.with_name("znoded"), *command, *options).stderr
            undos.append(re.findall(r"znoded ((?:revert|apply) .*)", printed)[-1])
        server.kill()
    shutil.copytree(server.data_dir, out / "data")
    for name in re.findall(rf"{work}/([^\s']+)", " ".join(undos)):
        shutil.copy(work / name, out)
    names = {"home": str(work), "address": server.address, "admin_url": server.admin_url}
    save(out / "report.json", {"before": before, "undos": undos, **names})


def freeze_dump_directory(release: Release, work: Path, out: Path) -> None:
    with server_of(release, work, {}) as server:
        _fill(server.address)
        release.znoded("dump", "/app", "--directory", out / "app", "--hosts", server.address)
        save(out / "report.json", _read(server.address, "/app"))
    shutil.copytree(server.data_dir, out / "data")  # the record counts only for the cluster that it names


def freeze_partial_import(release: Release, work: Path, out: Path) -> None:
    """The import of a snapshot without its logs, before its first start."""
    with server_of(release, work, {}) as server:
        _fill(server.address)
    release.znoded("export", work / "zookeeper", "--data-dir", server.data_dir)
    for log in work.glob("zookeeper/version-2/log.*"):
        log.unlink()
    release.znoded("import", work / "zookeeper", "--accept-partial", "--data-dir", out / "data")
    shutil.rmtree(server.data_dir)
    shutil.copytree(out / "data", server.data_dir)
    with server:
        save(out / "report.json", _read(server.address, "/app"))
