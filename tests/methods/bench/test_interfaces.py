"""The benchmark of the commands, the libraries and the HTTP API runs beside etcd, and checks what it times."""

import pytest

from bench.interfaces import plain_http
from bench.interfaces.meter import WrongResult
from tests.systems.interop.conftest import Parts

pytestmark = [pytest.mark.tier("bench-tests"), pytest.mark.interop]

SHORT = ["--znodes", "150", "--calls", "10", "--runs", "1"]


@pytest.fixture
def main():
    Parts().program("etcd", "etcd-server")
    Parts().program("etcdctl", "etcd-client")
    Parts().module("aetcd", "--requirement bench/requirements.txt")
    from bench.interfaces.__main__ import main

    return main


@pytest.mark.parametrize(
    ("part", "count", "beside_etcd"), [("starts", 7, 5), ("subtrees", 19, 15), ("http", 8, 8), ("libraries", 17, 14)]
)
def test_each_part_prints_its_rows(main, capsys, tmp_path, part, count, beside_etcd):
    main([*SHORT, "--only", part, "--directory", str(tmp_path)])
    rows = [line.replace(",", "").split("|")[2:5] for line in capsys.readouterr().out.splitlines()[4:]]
    assert [float(ours) > 0 for ours, _, _ in rows] == [True] * count
    compared = [[float(cell) for cell in row] for row in rows if row[1].strip()]
    assert len(compared) == beside_etcd
    assert all(ratio == pytest.approx(ours / theirs, rel=0.2) for ours, theirs, ratio in compared)
    assert list(tmp_path.iterdir()) == []


def test_a_wrong_result_ends_the_run(main, monkeypatch):
    monkeypatch.setattr(plain_http.ZnodedApi, "range", lambda _, top: ("POST", "/v1/range", {"prefix": top}))
    with pytest.raises(WrongResult):
        main([*SHORT, "--only", "http"])
