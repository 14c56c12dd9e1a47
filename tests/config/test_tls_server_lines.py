"""Server lines with a TLS port, as ZooKeeper after 3.9 has them."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.ports import free_ports
from znoded.config import load_toml, load_zoo_cfg
from znoded.config.dynamic_file import DynamicFile
from znoded.config.old_ensemble import read_ensemble
from znoded.deploy.container.variables import Variables
from znoded.migrate.checks.named import Problem
from znoded.migrate.checks.settings import differences
from znoded.migrate.in_place.plan import make_plan
from znoded.migrate.in_place.ports import port_count
from znoded.migrate.in_place.work_dir import WorkDir
from znoded.testing.certificates import make_certificates
from znoded.tree.tree import Tree

LINE = "server.1=127.0.0.1:2888:3888"


@pytest.fixture
def written(tmp_path):
    made, store = make_certificates(tmp_path), tmp_path / "store.pem"
    store.write_bytes(made.server_key.read_bytes() + made.server_certificate.read_bytes())
    (tmp_path / "myid").write_text("1")

    def written(text):
        rest = f"dataDir={tmp_path}\nstandaloneEnabled=false\nssl.keyStore.location={store}\nssl.clientAuth=none\n"
        (tmp_path / "zoo.cfg").write_text(f"{text}\n{rest}")
        return str(tmp_path / "zoo.cfg")

    return written


def listeners(path):
    client = load_zoo_cfg(path)[0].client
    return " ".join(client.listen), " ".join(client.tls_listen)


def test_a_container_opens_no_plain_port_beside_it(written, tmp_path):
    variables = Variables({"ZOO_SERVERS": f"{LINE};;2281", "ZOO_DATA_DIR": str(tmp_path)})
    assert listeners(written(variables.zoo_cfg(1))) == ("", "tcp:2281")


def test_a_membership_change_keeps_the_tls_ports(written):
    path = written(f"{LINE};;2281\nserver.2=b:1:2;3;b:4")
    file = DynamicFile(path, None)
    assert file.server_lines() == {1: "127.0.0.1:2888:3888", 2: "b:1:2;3"}
    for version in (1, 2):
        file.write(f"{LINE}\nserver.2=b:1:2:observer;3\nserver.3=c:1:2\n", version, drop_client_port=False)
    assert Path(file.path).read_text() == f"{LINE};;2281\nserver.2=b:1:2:observer;3;b:4\nserver.3=c:1:2\n"
    assert listeners(path) == ("", "tcp:2281")


def test_a_migration_knows_the_tls_port_of_each_old_server(written):
    ensemble = read_ensemble(written("server.1=a:1:2;3;4\nserver.2=b:1:2;;c:5\nsecureClientPort=4"))
    assert [each.clients for each in ensemble.servers] == [("a:3", "a:4"), ("c:5",)]


@pytest.mark.parametrize("end", [";2181;2281", ";;2281"])
def test_the_one_command_takes_the_tls_port_over(written, tmp_path, end):
    plan = make_plan(written(LINE + end), free_ports(port_count(1))[0], None, None, None)
    assert f"\n{LINE}\n" in plan.edits[0].after
    WorkDir(tmp_path).write_member(plan, {1: plan.offer})
    config = load_toml(plan.config_path)
    service = read_ensemble(config.migrate.zoo_cfg).service
    assert (config.client.tls_listen, bool(service.result("client.tls"))) == (("tcp:2281",), True)
    assert [each for each in differences(config, service, Tree()) if isinstance(each, Problem)] == []
