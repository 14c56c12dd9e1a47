"""The workloads of application traffic do what they say to a real server, and fail when it refuses a part of them."""

import json
import shutil

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError

from bench.driver import EXIT_VOID, DriverError, load
from bench.run import main, tls_driver_builds
from bench.znoded import Znoded
from tests.support.server_process import free_port

pytestmark = [
    pytest.mark.tier("bench-tests"),
    pytest.mark.skipif(shutil.which("cc") is None, reason="there is no C compiler (cc)"),
]
BRIEFLY = {"connections": 3, "seconds": 0.1, "warm_up": 0}


@pytest.fixture(scope="module")
def port(tmp_path_factory):
    server = Znoded(tmp_path_factory.mktemp("znoded"), free_port(), free_port())
    server.start()
    yield server.port
    server.stop()


@pytest.fixture(scope="module")
def client(port):
    made = KazooClient(f"127.0.0.1:{port}")
    made.start()
    yield made
    made.stop()
    made.close()


def test_multis_create_set_and_delete_and_leave_nothing_behind(port, client):
    load(port, "fill", prefix="/multis", keys=1, connections=1)
    load(port, "multi", prefix="/multis", keys=1, depth=3, **BRIEFLY)
    children, parent = client.get_children("/multis", include_data=True)
    cycles = client.exists("/multis/d0000/k0000000").version
    assert children == ["d0000"]
    assert cycles >= 3
    assert parent.cversion == 1 + 16 * cycles


@pytest.mark.parametrize("mode", ["multi", "multi-read"])
def test_an_error_of_the_last_operation_fails_the_run(port, mode):
    load(port, "fill", prefix=f"/{mode}", keys=2, connections=1)
    assert load(port, mode, prefix=f"/{mode}", keys=2, **BRIEFLY)["failed"] == 0
    with pytest.raises(DriverError, match="the first with error -101"):
        load(port, mode, prefix=f"/{mode}", keys=3, **BRIEFLY)


def test_those_who_register_leave_the_list_as_it_was(port, client):
    load(port, "fill-list", prefix="/lists", keys=12, connections=2, threads=2)
    load(port, "list", prefix="/lists", **BRIEFLY)
    assert client.exists("/lists/list").cversion == 12
    load(port, "register", prefix="/lists", **BRIEFLY)
    children, parent = client.get_children("/lists/list", include_data=True)
    assert sorted(children) == [f"instance-{number:010d}" for number in range(12)]
    assert parent.cversion >= 12 + 2 * 3


def test_keys_that_are_filled_after_a_login_need_it(port, client):
    load(port, "fill", prefix="/private", keys=1, connections=1, login=1)
    assert load(port, "mixed", prefix="/private", keys=1, login=1, serializable=1, **BRIEFLY)["failed"] == 0
    with pytest.raises(NoAuthError):
        client.get("/private/d0000/k0000000")


def test_three_members_are_measured_over_mutual_tls(tmp_path, capsys, monkeypatch):
    if not tls_driver_builds():
        pytest.skip("there are no OpenSSL headers (libssl-dev)")
    monkeypatch.setattr("bench.run.can_run_zookeeper", lambda: False)
    results = tmp_path / "results.json"
    files = ["--directory", str(tmp_path / "data"), "--json", str(results), "--port", "25990"]
    timing = ["--rounds", "1", "--seconds", "1", "--warm-up", "0"]
    # A value takes more than one TLS record.
    assert main(["--only", "cell-tls-mixed", "--size", "20000", *timing, *files]) in (0, EXIT_VOID)
    (measured,) = json.loads(results.read_text())["speed"]
    assert measured["runs"]["znoded"][0]["requests"] > 0
    assert "| TLS: 90 % reads " in capsys.readouterr().out
