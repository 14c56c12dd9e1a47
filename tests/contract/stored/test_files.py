"""Today's commands and libraries take the files that those of every release wrote."""

from __future__ import annotations

import dataclasses
import json
import shlex
import sqlite3
import sys
from contextlib import closing
from pathlib import Path

import click
import pytest
from cryptography import x509

from tests.cli.running import Znoded
from tests.contract.stored import machine
from tests.contract.stored.fixtures import load, releases, since, unpack
from tests.contract.stored.servers import connected, server_on, values_and_acls, znodes
from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_until
from znoded.cli.connection.options import connection_options
from znoded.config import load_toml
from znoded.deploy.installer.facts import Deployment
from znoded.deploy.installer.inspection import read_deployment
from znoded.fencing import FencingGuard, StaleToken
from znoded.migrate.in_place.work_dir import WorkDir
from znoded.net.tls.revocation import read_lists
from znoded.profiles.profile import Profile
from znoded.recipes import CachedConfig, Discovery, Shards, ShardsMismatch

pytestmark = pytest.mark.tier("ci")


@pytest.mark.parametrize("version", releases())
def test_a_guards_table_keeps_its_tokens(tmp_path, version):
    files, guard = unpack(version, "guard", tmp_path), FencingGuard()
    with closing(sqlite3.connect(files / "tokens.sqlite", isolation_level=None)) as connection:
        connection.execute("BEGIN")
        for name, token in load(files / "report.json").items():
            assert guard.highest(connection, name) == token
            with pytest.raises(StaleToken):
                guard.check(connection, name, token - 1)
            guard.check(connection, name, token + 1)


@pytest.mark.parametrize("version", releases("0.4"))
def test_a_cached_config_starts_from_its_file_in_an_outage(tmp_path, version):
    files = unpack(version, "cached-config", tmp_path)
    with CachedConfig(f"127.0.0.1:{free_port()}", "/app", cache_file=files / "cache", timeout_s=0) as config:
        assert {name: value.hex() for name, value in config.value.items()} == load(files / "report.json")


@pytest.mark.parametrize("version", releases("0.11"))
def test_a_services_instances_are_found_in_its_znodes_and_in_its_file(tmp_path, version):
    files = unpack(version, "recipes", tmp_path)
    with server_on(files / "data", {}) as server:
        for hosts, options in (
            (server.address, {}),
            (f"127.0.0.1:{free_port()}", {"cache_file": files / "cache", "timeout_s": 0}),
        ):
            with Discovery(hosts, "/services/billing", **options) as billing:
                found = [dataclasses.asdict(each) for each in billing.instances]
            assert found == load(files / "report.json")["instances"]


def contenders(client, lock: str) -> int:
    return len({name.partition("__lock__")[0] for name in client.get_children(lock)})


@pytest.mark.parametrize("version", releases("0.11"))
def test_a_worker_knows_the_stored_set_of_shards(tmp_path, version):
    files = unpack(version, "recipes", tmp_path)
    shards = load(files / "report.json")["shards"]
    with server_on(files / "data", {}) as server, connected(server.address) as client:
        with pytest.raises(ShardsMismatch, match=f"another set of {len(shards)} shards"):
            Shards(client, "/senders", shards[1:], lambda shard, lease, stop: None).start()
        with Shards(client, "/senders", shards, lambda shard, lease, stop: stop.wait()) as worker:
            wait_until(lambda: sorted(contenders(client, f"/senders/shards/{each}") for each in shards) == [1, 1, 2, 2])
            assert worker.leases == {}, "the stored worker still holds them"


@pytest.mark.parametrize("version", releases("0.11"))
def test_a_tenants_dump_does_not_lose_its_roles_unasked(tmp_path, version):
    files = unpack(version, "tenant-dump", tmp_path)
    with ServerProcess(tmp_path) as server, connected(server.address) as client:
        znoded = Znoded(server.address)
        assert "roles of the source's /app" in znoded.fails("load", "/app", files / "dump.json")
        znoded.ok("load", "/app", files / "dump.json", "--widen-acls")
        assert values_and_acls(znodes(client, "/app")) == values_and_acls(load(files / "report.json"))


@pytest.mark.parametrize("version", releases("0.4"))
def test_a_migrations_plan_reads_whole(tmp_path, version):
    files = unpack(version, "plan", tmp_path)
    plan, report = json.loads(json.dumps(dataclasses.asdict(WorkDir(files).read_plan()))), load(files / "report.json")
    assert {name: plan[name] for name in report} == report


@pytest.mark.parametrize("version", releases("0.6"))
def test_bundles_and_the_profile_name_their_cluster(tmp_path, version):
    files = unpack(version, "init", tmp_path)
    report = load(files / "report.json")
    for number in 1, 2, 3:
        config = load_toml(str(files / f"cluster/member-{number}/znoded.toml"))
        assert (config.member, [each.peer for each in config.cluster.members.values()]) == (number, report["peers"])
    command = click.command(connection_options(lambda connection: connection))
    connection = command(["--profile", str(files / "cluster/admin.toml")], standalone_mode=False)
    assert connection.hosts == ",".join(f"{host}:2281" for host in report["hosts"])
    assert Path(connection.tls_cert) == files / "cluster/admin.crt"
    if since("0.11", version):
        assert Profile(files / "cluster/app.toml").get("api") == ",".join(f"{host}:2380" for host in report["hosts"])


@pytest.mark.parametrize("version", releases("0.7"))
def test_a_revocation_list_names_only_the_revoked_key(tmp_path, version):
    files = unpack(version, "init", tmp_path)
    (revocations,) = read_lists(str(files / "cluster/ca.crl"))
    names = "cluster/ca.crt", "revoked.crt", "cluster/app.crt"
    ca, revoked, valid = (x509.load_pem_x509_certificate((files / name).read_bytes()) for name in names)
    assert revocations.is_signed_by(ca)
    assert revocations.revokes(revoked)
    assert not revocations.revokes(valid)


@pytest.mark.parametrize("version", releases("0.7"))
def test_init_updates_a_directory_and_the_installer_knows_its_records(tmp_path, version):
    files = unpack(version, "init", tmp_path)
    report, directory = load(files / "report.json"), files / "cluster"
    for path in filter(Path.is_file, (files / machine.ETC).rglob("*")):
        path.write_bytes(path.read_bytes().replace(report["home"].encode(), bytes(files)))
    # The revoked client would get a new key, which only a CA that has not expired can sign.
    description = directory / "cluster.toml"
    description.write_text(description.read_text().replace(', "gone"', ""))
    kept = {path: path.read_bytes() for pattern in ("*.key", "*.crt", "*.crl") for path in directory.rglob(pattern)}
    Znoded().ok("init", directory, "--update")
    assert {path: path.read_bytes() for path in kept} == kept
    assert [*directory.rglob("*.new"), *directory.rglob("*.edited")] == [], "a generated file counts as edited"
    if since("0.8", version):
        assert read_deployment(directory / "member-1") == Deployment(report["cluster_id"], tuple(report["peers"]))

    znoded = Path(sys.executable).with_name("znoded")
    output = machine.install(files, znoded, "--update --dry-run --join")
    assert output.endswith("status 0\n"), output
    installed = files / machine.ETC / "znoded/znoded.toml"
    installed.write_text(f"tick_ms = 1234\n{installed.read_text()}")
    assert "edited" in machine.install(files, znoded, "--update --dry-run --join")


@pytest.mark.parametrize("version", releases("0.8"))
def test_printed_undos_put_everything_back(tmp_path, version):
    files = unpack(version, "undo", tmp_path)
    report = load(files / "report.json")
    members = {"1": {"peer": f"127.0.0.1:{free_port()}"}}
    with server_on(files / "data", {"member": 1, "cluster": {"members": members}}) as server:
        assert [undo.split()[0] for undo in report["undos"]] == ["apply", "revert", "revert"]
        for undo in reversed(report["undos"]):
            for name, now in ("home", files), ("address", server.address), ("admin_url", server.admin_url):
                undo = undo.replace(report[name], str(now))
            Znoded().ok(*shlex.split(undo), *["--yes"] * undo.startswith("revert"))
        with connected(server.address) as client:
            after = values_and_acls(znodes(client))
    before = values_and_acls(report["before"])
    del before["/zookeeper/config"], after["/zookeeper/config"]  # the member has moved
    assert after == before


@pytest.mark.parametrize("version", releases("0.9"))
def test_a_dumped_directory_applies_and_its_record_is_used_to_prune(tmp_path, version):
    files = unpack(version, "dump-directory", tmp_path)
    with server_on(files / "data", {}) as server, connected(server.address) as client:
        znoded = Znoded(server.address)
        client.delete("/app", recursive=True)
        znoded.ok("apply", "/app", files / "app")
        assert values_and_acls(znodes(client, "/app")) == values_and_acls(load(files / "report.json"))
        client.delete("/app/text")
        (files / "app/own").write_text("not from a dump")
        znoded.ok("dump", "/app", "--directory", files / "app", "--prune")
    assert ((files / "app/text").exists(), (files / "app/own").exists()) == (False, True)


@pytest.mark.parametrize("version", releases("0.9"))
def test_a_partial_import_starts(tmp_path, version):
    files = unpack(version, "partial-import", tmp_path)
    with server_on(files / "data", {}) as server, connected(server.address) as client:
        assert znodes(client, "/app") == load(files / "report.json")
        assert client.create("/new", include_data=True)[1].czxid > client.exists("/app").pzxid
