"""The mail service's test. Run it with `pytest examples/service`."""

import time
from contextlib import closing

from app import app, connect
from fastapi.testclient import TestClient

from znoded.recipes import Discovery, kazoo_client


def wait_until(condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.1)


def test_one_process_takes_over_from_another(znoded_server, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("CLUSTER", znoded_server.api_hosts)
    client = kazoo_client(znoded_server.hosts)
    client.start()
    client.create("/mail/config/interval_s", b"0.1", makepath=True)
    with TestClient(app) as first, closing(connect()) as database:
        with TestClient(app) as second:
            wait_until(lambda: len(second.get("/").json()["shards"]) == 4)
            assert not second.get("/").json()["leads"]
        client.set("/mail/config/interval_s", b"2")
        wait_until(lambda: first.get("/").json() == {"interval_s": 2, "leads": True, "shards": list(range(8))})
        wait_until(lambda: database.execute("SELECT min(is_sent) FROM mail").fetchone() == (1,))
        with Discovery(client, "/services/mail") as mail:
            wait_until(lambda: len(mail.instances) == 1)
    client.stop()
