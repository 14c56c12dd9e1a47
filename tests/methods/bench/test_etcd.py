"""The driver's gRPC calls are the ones that a real etcd counts, and the benchmark runs beside it."""

from __future__ import annotations

import base64
import json
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from http.client import HTTPConnection
from pathlib import Path

import pytest

from bench.cell import etcd_cell
from bench.driver import EXIT_VOID, DriverError, Relay, load
from bench.etcd import EtcdMember, etcd_version
from bench.run import main
from bench.workloads import BESIDE_ETCD
from tests.support.server_process import free_port
from tests.support.waiting import wait_until
from tests.systems.interop.conftest import Parts

pytestmark = [pytest.mark.tier("bench-tests"), pytest.mark.interop]

SHORT = {"keys": 5, "connections": 3, "seconds": 0.3, "warm_up": 0, "etcd": 1}


@pytest.fixture(scope="module", autouse=True)
def programs() -> None:
    Parts().program("cc", "gcc")
    Parts().program("etcd", "etcd-server")


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdMember]:
    """A cluster of one, with five keys."""
    peer_port = free_port()
    with EtcdMember(tmp_path_factory.mktemp("etcd"), 1, free_port(), peer_port, [peer_port]) as member:
        load(member.port, "fill", keys=5, connections=2, etcd=1)
        yield member


def successes(member: EtcdMember, method: str) -> float:
    labels = f'grpc_code="OK",grpc_method="{method}",grpc_service="etcdserverpb.KV",grpc_type="unary"'
    return member.metrics()[f"grpc_server_handled_total{{{labels}}}"]


def stored(member: EtcdMember, prefix: str) -> dict[bytes, bytes]:
    """The keys below the prefix and their values, read through etcd's JSON gateway."""
    key, end = (base64.b64encode(f"{prefix}{last}".encode()).decode() for last in "/0")
    with closing(HTTPConnection("127.0.0.1", member.port)) as connection:
        connection.request("POST", "/v3/kv/range", json.dumps({"key": key, "range_end": end}))
        pairs = json.load(connection.getresponse())["kvs"]
    return {base64.b64decode(pair["key"]): base64.b64decode(pair["value"]) for pair in pairs}


def benchmark(directory: Path, *names: str) -> int:
    timing = ["--rounds", "1", "--seconds", "0.5", "--warm-up", "0", "--port", "25600"]
    files = ["--directory", str(directory / "data"), "--json", str(directory / "results.json")]
    return main(["--etcd", *timing, *files, *(f"--only={name}" for name in names)])


@pytest.mark.parametrize("size", [100, 16_000])
def test_etcd_gets_the_same_keys_and_values(member: EtcdMember, size: int) -> None:
    keys = {"prefix": f"/of{size}", "keys": 20, "size": size, "connections": 1}
    assert load(member.port, "fill", **keys, etcd=1)["requests"] == 20
    assert stored(member, f"/of{size}") == {b"/of%d/d0000/k%07d" % (size, key): b"x" * size for key in range(20)}
    wait_until(lambda: load(member.port, "get", **SHORT | keys)["requests"] > 5, "more than one HTTP/2 window")


@pytest.mark.parametrize(("mode", "method"), [("set", "Put"), ("get", "Range")])
def test_the_count_is_that_of_etcds_successful_calls(member: EtcdMember, mode: str, method: str) -> None:
    before = successes(member, method)
    requests = load(member.port, mode, **SHORT)["requests"]
    assert 0 <= successes(member, method) - before - requests <= SHORT["connections"]  # the last ones end too late


def test_only_a_serializable_read_needs_no_quorum(tmp_path: Path) -> None:
    with etcd_cell(tmp_path, iter(free_port, None)) as cell:
        load(cell.ports, "fill", keys=5, connections=1, etcd=1)
        survivor = cell.leader()
        load(survivor.port, "get", **SHORT)  # it has applied the keys
        for member in set(cell) - {survivor}:
            member.kill()
        assert load(survivor.port, "get", **SHORT, serializable=1)["failed"] == 0
        with pytest.raises(DriverError, match="requests failed"):
            load(survivor.port, "get", **SHORT)


def test_a_missing_key_fails_the_run(member: EtcdMember) -> None:
    with pytest.raises(DriverError, match="requests failed"):
        load(member.port, "get", **SHORT, prefix="/nothing")


def test_a_grpc_error_fails_the_run(tmp_path: Path) -> None:
    """etcd refuses a request that is too large with HTTP status 200."""
    peer_port = free_port()
    member = EtcdMember(tmp_path, 1, free_port(), peer_port, [peer_port])
    member.environment = {"ETCD_MAX_REQUEST_BYTES": "1000"}
    with member, pytest.raises(DriverError, match="5 requests failed"):
        load(member.port, "fill", keys=5, size=2000, connections=2, etcd=1)


def test_three_members_are_measured_beside_etcd(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    names = ["cell-one-writer-leader-10ms", "cell-one-reader-10ms", "cell-serializable-1-10ms"]
    assert benchmark(tmp_path, *names) in (0, EXIT_VOID)
    report = json.loads((tmp_path / "results.json").read_text())
    assert [each["workload"] for each in report["speed"]] == names
    for server in "znoded", "etcd":
        writes, reads, serializable_reads = (each["runs"][server][0] for each in report["speed"])
        assert min(writes["p50_ms"], reads["p50_ms"]) >= 10
        assert serializable_reads["requests"] > 0
        assert report["idle"][server][0]["cpu_share"] > 0
    output = capsys.readouterr().out
    assert output.startswith(f"etcd {etcd_version()}\n")
    assert "ZooKeeper" not in output


def test_a_delay_that_does_not_take_effect_fails_the_run(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Relay, "delay", lambda *_: None)
    # So far apart that no busy machine is as slow.
    monkeypatch.setattr("bench.run.BESIDE_ETCD", [replace(each, round_trip_ms=10_000) for each in BESIDE_ETCD])
    assert benchmark(tmp_path, "cell-one-reader-10ms") == 1
    assert "etcd bypasses the relay" in capsys.readouterr().err


def test_without_etcd_it_says_what_to_install(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    assert benchmark(tmp_path) == 1
    assert "etcd-server" in capsys.readouterr().err
