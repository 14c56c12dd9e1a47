"""The `znoded` command beside etcdctl: what a start costs, and the commands for a large subtree."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from bench.interfaces.meter import VALUE, Cost, Row, Servers, check, median
from bench.interfaces.plain_http import Api, apis
from bench.server import REPOSITORY, Server, ServerError
from bench.znoded import Znoded

CHILDREN = 100
TIMEOUT_S = 1800


class Command:
    """Runs one product's command against its server, in the server's directory."""

    def __init__(self, program: str, server: Server, environment: dict[str, str]) -> None:
        found = shutil.which(program, path=f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}")
        if found is None:
            raise ServerError(f"no `{program}` on the PATH: install this package, and Debian's etcd-client")
        self._program = found
        self._server = server
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("ZNODED_", "ETCDCTL_"))}
        self._environment = inherited | {"TMPDIR": str(server.directory)} | environment

    def run(self, words: str, **environment: str) -> tuple[Cost, str]:
        """Return the cost and the output. Raises WrongResult if the command fails."""
        with Cost(self._server) as cost:
            done = subprocess.run(
                [self._program, *words.split()],
                cwd=self._server.directory,
                env=self._environment | environment,
                input=b"",
                capture_output=True,
                timeout=TIMEOUT_S,
                check=False,
            )
        check(done.returncode and (words, done.stderr), 0)
        return cost, done.stdout.decode()

    def cost(self, words: str, text: str = "", count: int = 1, **environment: str) -> Cost:
        """Return the cost of a command. Its output must have `text`, if given, `count` times."""
        cost, output = self.run(words, **environment)
        if text:
            check((words, text, output.count(text)), (words, text, count))
        return cost


def _znoded(server: Znoded) -> Command:
    addresses = {"ZNODED_HOSTS": server.hosts, "ZNODED_ADMIN": server.admin_url}
    return Command("znoded", server, addresses | {"PYTHONPATH": str(REPOSITORY)})


def _etcdctl(server: Server) -> Command:
    return Command("etcdctl", server, {"ETCDCTL_ENDPOINTS": server.hosts, "ETCDCTL_COMMAND_TIMEOUT": f"{TIMEOUT_S}s"})


def start_rows(servers: Servers, runs: int) -> Iterator[Row]:
    znoded, etcdctl = _znoded(servers.znoded), _etcdctl(servers.etcd)
    for api in apis(servers):
        api.fill(["/small", "/small/leaf"])
    for name, ours, theirs, text in (
        ("--help", "--help", "--help", "--help"),
        ("ls", "ls /small", "get --prefix --keys-only /small/", "leaf"),
        ("set", "set /small changed", "put /small changed", ""),
        ("get", "get /small", "get /small", "changed"),
        ("lock", "lock /lock -- echo held", "lock /lock -- echo held", "held"),
    ):
        pairs = [(znoded.cost(ours, text), etcdctl.cost(theirs, text)) for _ in range(runs)]
        yield Row(f"start: `{name}`", *(median(list(costs)) for costs in zip(*pairs, strict=True)))
    for name, typed, text in ("a command", "rever", "revert"), ("a path", "get /small/l", "/small/leaf"):
        shell = {"COMP_WORDS": f"znoded {typed}", "COMP_CWORD": str(len(typed.split()))}
        costs = [znoded.cost("", text, _ZNODED_COMPLETE="bash_complete", **shell) for _ in range(runs)]
        yield Row(f"start: completing {name}", median(costs))


def subtree_rows(servers: Servers, znodes: int) -> Iterator[Row]:
    for name, *costs in _measure_subtree(servers, znodes):
        yield Row(f"{znodes:,} znodes: {name}", *costs)


def _measure_subtree(servers: Servers, znodes: int) -> Iterator[Row]:
    """Measure on /t, which has `znodes` znodes below it."""
    znoded, etcdctl = _znoded(servers.znoded), _etcdctl(servers.etcd)
    api, gateway = apis(servers)
    keys = ["/t"]
    for number in range(znodes):
        keys.append(f"{keys[number // CHILDREN]}/node-{number % CHILDREN}")
    api.fill(keys)
    with Cost(servers.etcd) as writing:
        gateway.fill(keys)
    revision = api.call(api.get("/t"))["revision"]
    listing = etcdctl.cost("get --prefix --keys-only /t/", "/t/", znodes)
    reading = etcdctl.cost("get --prefix /t/", VALUE.decode(), znodes)

    def write(words: str, top: str, expected: int = znodes) -> Cost:
        cost = znoded.cost(words)
        znoded.cost("find / --name node-*", f"{top}/", expected)
        return cost

    yield Row("`du`", znoded.cost("du /t --depth 0 --json", f": {znodes + 1},"))
    yield Row("`find --name`", znoded.cost("find /t --name node-*", "/t/", znodes), listing)
    yield Row("`find --value`", znoded.cost("find /t --value v*", "/t/", znodes), reading)
    yield Row("`tree`", znoded.cost("tree /t", "\n", znodes + 1), listing)
    yield Row("`locks`", znoded.cost("locks /t", "/t/", 0), listing)
    yield Row("`dump --at`", znoded.cost(f"dump /t --at {revision}", VALUE.decode(), znodes + 1), reading)
    cost, dump = znoded.run("dump /t")
    check(dump.count(VALUE.decode()), znodes + 1)
    (servers.znoded.directory / "dump").write_text(dump)
    yield Row("`dump`", cost, reading)
    yield from _archive_rows(servers, znodes)
    yield Row("`cp -r`", write("cp -r /t /copy", "/copy"), writing)
    yield Row("`acl -r`", znoded.cost("acl -r /copy world:anyone:cdra"))
    znoded.cost(f"acl /copy{keys[-1].removeprefix('/t')}", "world:anyone:cdra")
    deleting = etcdctl.cost("del --prefix /t/", str(znodes))
    yield Row("`rm -r`", write("rm -r /t", "/t", 0), deleting)
    yield Row("`revert`", write(f"revert /t --to {revision} --yes", "/t"), writing)
    yield Row("`load`", write("load /loaded dump", "/loaded"), writing)
    yield Row("`apply`, new", write("apply /applied dump", "/applied"), writing)
    yield Row("`apply`, unchanged", write("apply /applied dump", "/applied"), reading)
    gateway.fill(keys)
    yield Row("HTTP recursive delete", *(_delete(each, "/t", len(keys)) for each in (api, gateway)))


def _delete(api: Api, top: str, expected: int) -> Cost:
    with Cost(api.server) as cost:
        responses = [api.call(api.delete(top))]
        while responses[-1].get("more") and int(responses[-1]["deleted"]):
            responses.append(api.call(api.delete(top)))
    check(sum(int(response["deleted"]) for response in responses), expected)
    return cost


def _archive_rows(servers: Servers, znodes: int) -> Iterator[Row]:
    """Pass the tree through a backup and ZooKeeper's files, and count it at a server that starts from the result."""
    znoded, etcdctl, source = _znoded(servers.znoded), _etcdctl(servers.etcd), servers.znoded
    yield Row(
        "`backup`", znoded.cost(f"backup saved --data-dir {source.data_dir.name}"), etcdctl.cost("snapshot save saved")
    )
    check(json.loads(etcdctl.run("snapshot status saved -w json")[1])["totalKey"] > znodes, True)
    yield Row("`restore`", znoded.cost("restore saved --data-dir restored"), etcdctl.cost("snapshot restore saved"))
    yield Row("`export`", znoded.cost("export exported --data-dir restored"))
    yield Row("`import`", znoded.cost("import exported --data-dir imported/data"))
    with Znoded(source.directory / "imported", *servers.spare_ports) as imported:
        _znoded(imported).cost("find /t --name node-*", "/t/", znodes)
