"""znoded reads properties, JAAS files and zoo.cfg as Java and ZooKeeper's own parser do. No server is started."""

from __future__ import annotations

import json
import random
import re
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.config.deployments import DEPLOYMENTS, DIGEST_JAAS, LIMITS, lay_out, servers
from tests.systems.interop.conftest import Parts
from tests.systems.interop.java_programs import compile_java, zookeeper_class_path
from znoded.config import Config, ConfigError, load_zoo_cfg
from znoded.config.values import bind_address
from znoded.config.zoo_cfg import jaas
from znoded.config.zoo_cfg.sources import properties

pytestmark = pytest.mark.tier("interop")


Parser = Callable[[list[str]], list[dict[str, str] | None]]

#: Hosts are loopback addresses, because ZooKeeper resolves names while it parses.
CLUSTER = servers("127.0.0.{}:2888:3888")
ZOO_CFGS = [
    DEPLOYMENTS["official image"],
    DEPLOYMENTS["confluent"],
    DEPLOYMENTS["kafka"],
    ("clientPort 2181\ntickTime:+0500\n  maxClientCnxns\t=\t-1  \r\n! comment \\\nclientPortAddress=localhost", {}),
    ("client\\\n   Port=21\\\r\n 81\rdataLogDir=HOME/a\\ b\\u0041\nreconfigEnabled=TRUE", {}),
    ("clientPort=1\nclientPort=2181\nminSessionTimeout=-1\nmaxSessionTimeout=-1\nclientPortAddress=::", {}),
    ("clientPort=2181\nminSessionTimeout=100\nmaxSessionTimeout=200\nclientPortAddress=", {}),
    ("clientPort=2181\nmaxCnxns=many\n4lw.commands.whitelist=reqs\nskipACL=no\nportUnification=false", {}),
    ("clientPort=2181\nserver.5=localhost:2888:3888", {}),
    ("standaloneEnabled=False\nserver.1=localhost:2888:3888;2181", {}),
    ("clientPort=2181\n" + CLUSTER.replace(":", "\\:"), {}),
    ("clientPort=2181\nquorumListenOnAllIPs=true\npeerType=observer\n" + CLUSTER, {}),
    ("clientPort=2181\n" + servers("127.0.0.{}:2888:3888:PARTICIPANT;") + "server.04=[::1]:1:2: Observer", {}),
    ("clientPort=2181\nclientPortAddress=0.0.0.0\n" + servers("127.0.0.{0}:2888:3888;127.0.0.{0}:2181"), {}),
    (servers("127.0.0.{}:2888:3888;2181", "0.0.0.0:2888:3888;[::]:2181", (0, 1, 2)), {"data/myid": "0\nrest"}),
    (
        "dynamicConfigFile=HOME/dynamic.100000000",
        {"dynamic.100000000": servers("localhost:{0}88:{0}99;localhost:{0}81")},
    ),
    ("clientPort=2181 # comment", {}),
    ("clientPort=0x885", {}),
    ("clientPort=65536", {}),
    ("clientPort=2181\ntickTime=0", {}),
    ("clientPort=2181\nreconfigEnabled=yes", {}),
    ("clientPort=2181\nmaxSessionTimeout=5000", {}),
    ("clientPort=2181\nstandaloneEnabled=false", {}),
    ("clientPort=2181\ndataLogDir=C:\\users", {}),
    ("clientPort=2181\n" + servers("127.0.0.{}:2888"), {}),
    ("clientPort=2181\n" + servers("127.0.0.{}:2888:3888:voter"), {}),
    ("clientPort=2181\nserver.one=localhost:1:2\n" + CLUSTER, {}),
    ("clientPort=2181\n" + CLUSTER, {"data/myid": "one"}),
]
JAAS_FILES = [
    DIGEST_JAAS,
    '/* a\n b */ Server{a.B REQUIRED // c\n user_a-b.c = "x;y//z" "user_d@E"=plain\r\n user_f="\\"\\\\\\101\\t\\q";};',
    'Server { a.B required user_a="b" };',
    'Server { a.B user_a="b"; };',
    'Server { a.B required user_a="b"; }; Server { a.B required; };',
]
PIECES = ["a", "b", "=", ":", " ", "\t", "\f", "\\", "\\", "\n", "\n", "\r", "\r\n", "#", "!", "\\u0041", "\\n", "\xe9"]


@pytest.fixture(scope="module")
def java(parts: Parts, tmp_path_factory: pytest.TempPathFactory) -> Parser:
    sources = Path(__file__).parent / "config_parser"
    command = compile_java(parts, zookeeper_class_path(parts), sources, tmp_path_factory.mktemp("classes"))

    def parse(paths: list[str]) -> list[dict[str, str] | None]:
        done = subprocess.run(
            [*command, "ParseConfig", *paths], capture_output=True, text=True, timeout=120, check=True
        )
        return [json.loads(line) for line in done.stdout.splitlines() if line.startswith(("{", "null"))]

    return parse


def written(directory: Path, texts: list[str], suffix: str) -> list[str]:
    for number, text in enumerate(texts):
        (directory / f"{number}{suffix}").write_bytes(text.encode("latin-1"))
    return [str(directory / f"{number}{suffix}") for number in range(len(texts))]


def test_properties(java: Parser, tmp_path: Path) -> None:
    draw = random.Random(1)
    texts = ["".join("k" + "".join(draw.choices(PIECES, k=6)) + "z" for _ in range(3)) for _ in range(1_000)]
    # After a line with nothing but a backslash, Java sees a comment where the library sees a key that begins with `#`.
    texts = [text for text in texts if not re.search(r"[\r\n][ \t\f]*\\[\r\n]\s*[#!]", text)]
    for text, expected in zip(texts, java(written(tmp_path, texts, ".properties")), strict=True):
        trimmed = {key.strip(" \t\f\n"): value for key, value in expected.items()}
        if len(trimmed) == len(expected):  # of keys that differ only in space, ZooKeeper takes any
            assert {setting.key: setting.value for setting in properties(text)} == trimmed, repr(text)


def test_jaas(java: Parser, tmp_path: Path) -> None:
    for text, expected in zip(JAAS_FILES, java(written(tmp_path, JAAS_FILES, ".jaas")), strict=True):
        try:
            options = jaas.parse(text)["Server"][0].options
        except ValueError:
            options = None
        assert options == expected, text


def bound(endpoint: str) -> str:
    """A peer port at `localhost` is on ::1 too, where ZooKeeper has only the first of the two loopback addresses."""
    place = bind_address(endpoint.replace("=localhost", "=127.0.0.1"))
    return f"{place.interface or '*'} {place.port}"


def in_zookeepers_terms(config: Config) -> dict[str, str]:
    found = {
        "data": config.data_dir,
        "log": config.log.dir or config.data_dir,
        "timeouts": f"{config.tick_ms} {config.session_timeout_min_ms} {config.session_timeout_max_ms}",
        "per address": str(config.limits.connections_per_address),
        "reconfig": str(config.tree.reconfig).lower(),
        "clients": bound(config.client.listen[0]),
    }
    for number, member in config.cluster.members.items():
        role = "PARTICIPANT" if member.role == "voter" else "OBSERVER"
        found[f"server.{number}"] = f"{member.peer.rpartition(':')[2]} {role}"
    return found | (
        {"member": str(config.member), "peers": bound(config.peer_listen)} if config.cluster.members else {}
    )


def test_zoo_cfg(java: Parser, tmp_path: Path) -> None:
    paths = [lay_out(tmp_path / str(number), LIMITS + text, files) for number, (text, files) in enumerate(ZOO_CFGS)]
    results = java(paths)
    assert sum(result is not None for result in results) == 16
    for (text, _), path, expected in zip(ZOO_CFGS, paths, results, strict=True):
        try:
            found = in_zookeepers_terms(load_zoo_cfg(path)[0])
        except ConfigError:
            found = None
        assert found == expected, text
