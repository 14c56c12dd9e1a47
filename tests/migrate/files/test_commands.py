"""`znoded import`, `znoded export` and the import at the first start, with real servers and Kazoo."""

import pytest
from kazoo.security import make_digest_acl_credential

from tests.migrate import zookeeper_files as files
from tests.migrate.files.clients import assert_serves, connected
from tests.migrate.files.data_dirs import load, newest, offsets, overwrite
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ServerProcess
from tests.tenants.harness import TenantHarness
from znoded.command import main
from znoded.migrate.files.convert import to_snapshot
from znoded.migrate.files.exporter import export_report, write_export


def contents(directory):
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


@pytest.mark.tier("test", page="migrate/offline.md")
def test_an_import_is_served_and_can_be_exported_again(tmp_path, capsys):
    data, logs, truth = files.unpack("3.9.5-snappy-fuzzy", tmp_path / "old")
    before = contents(tmp_path / "old")
    server = ServerProcess(tmp_path)
    assert main(["import", str(data), "--log-dir", str(logs), "--data-dir", str(server.data_dir)]) == 0
    assert "matches ZooKeeper's" in capsys.readouterr().out
    assert contents(tmp_path / "old") == before
    export = ["export", str(tmp_path / "back"), "--data-dir", str(server.data_dir)]
    with server:
        assert_serves(server.address, truth)
        with connected(server.address) as client:
            client.create("/lock", ephemeral=True)
            lost, token = client.client_id[0], client.exists("/lock").czxid
            assert main(export) == 1
            assert "nothing was exported" in capsys.readouterr().err
            assert not (tmp_path / "back").exists()
            server.kill()
    assert main(export) == 0
    printed = capsys.readouterr().out
    assert "1 sessions will not survive" in printed
    assert f"{lost:#x}: 1 ephemeral znodes, such as '/lock'" in printed
    assert "extendedTypesEnabled=true" in printed
    state = load(tmp_path / "back").state
    assert b"/lock" in state.nodes
    assert state.zxid > token
    assert main(export) == 1
    assert "is not an empty directory" in capsys.readouterr().err


def test_export_and_import_say_that_tenant_policies_are_not_enforced(tmp_path, capsys):
    server = TenantHarness()
    assert "tenants" not in "".join(export_report(server.member.tree))
    server.policy(roles={"reader": []})
    tree = server.member.tree
    assert "ZooKeeper ignores the policies of 1 tenants" in "".join(export_report(tree))
    write_export(str(tmp_path / "out"), 1 << 32, to_snapshot(tree, 1 << 32))
    assert main(["import", str(tmp_path / "out"), "--dry-run", "--snapshot-only"]) == 0
    assert "1 tenant policies in /zookeeper/tenants are NOT in force" in capsys.readouterr().out


@pytest.mark.tier("ci")
@pytest.mark.parametrize("is_live", [False, True])
@pytest.mark.parametrize("prefix", [[], ["--prefix=/shop/secret"]])
def test_an_export_that_would_drop_roles_needs_a_waiver(tmp_path, capsys, is_live, prefix):
    with ServerProcess(
        tmp_path, f'[auth]\nsuper_digest = "{make_digest_acl_credential("super", "secret")}"\n'
    ) as server:
        options = [f"--hosts={server.address}", "--auth=digest:super:secret"]
        assert main(["tenant", "set", "shop", *prefix, "--grant", "reader", "sasl:a", *options]) == 0
        export = ["export", str(tmp_path / "back"), f"--data-dir={server.data_dir}"]
        if is_live:
            export += ["--live", f"--admin={server.admin_url}"]
        else:
            server.kill()
        assert (main(export), (tmp_path / "back").exists()) == (1, False)
        assert "[tenant-roles] ZooKeeper ignores the roles of 1 tenant (such as 'shop')" in capsys.readouterr().err
        assert not is_live or main(["create", "/not-frozen", *options]) == 0
        assert main([*export, "--waive=tenant-roles"]) == 0


def test_a_dry_run_reports_what_would_not_work_and_writes_nothing(tmp_path, capsys):
    data, _, _ = files.unpack("3.9.5-plain", tmp_path / "old")
    (tmp_path / "small.toml").write_text("[limits]\nframe_bytes = 2048\n[tree]\nttl_nodes = false\n")
    options = ["--dry-run", "--data-dir", str(tmp_path / "new"), "--config", str(tmp_path / "small.toml")]
    assert main(["import", str(data), *options]) == 0
    printed = capsys.readouterr().out
    assert all(key in printed for key in ("auth.sasl_users", "limits.frame_bytes", "tree.ttl_nodes"))
    assert not (tmp_path / "new").exists()


def test_a_refused_import_leaves_nothing(tmp_path, capsys):
    data, logs, _ = files.unpack("3.9.5-plain", tmp_path / "old")
    assert main(["import", str(data), "--data-dir", str(data / "new")]) == 1
    assert "is inside ZooKeeper's directory" in capsys.readouterr().err
    log = newest(logs, "log")
    overwrite(log, offsets(log)[-9] - 1, b"\0")
    assert main(["import", str(data), "--data-dir", str(tmp_path / "new")]) == 1
    assert f"{log} is corrupt at offset" in capsys.readouterr().err
    assert not (tmp_path / "new").exists()


@pytest.mark.tier("ci")
def test_the_first_start_imports_and_a_later_one_refuses_if_zookeeper_wrote_since(tmp_path):
    data, logs, truth = files.unpack("3.8.0-gz-torn-log", tmp_path)
    server = ServerProcess(tmp_path, f'[log]\ndir = "{logs}"\n')
    assert server.data_dir == data
    with server:
        assert_serves(server.address, truth)
    with server, connected(server.address) as client:
        assert client.get("/")[0] == b"new"
    zxid = truth["last_zxid"] + 1
    (logs / "version-2" / f"log.{zxid:x}").write_bytes(files.log([files.txn(zxid, *files.create(b"/late"))]))
    with pytest.raises(RuntimeError, match="ZooKeeper wrote to .* after the import"):
        server.start()
    assert "Traceback" not in server.log_path.read_text()
    for directory in (data, logs):
        (directory / "version-2").rename(directory / "moved")
    with server, connected(server.address) as client:
        assert client.exists("/late") is None


@pytest.mark.tier("servers")
def test_nothing_is_imported_while_the_client_port_is_taken(tmp_path, start_server):
    files.unpack("3.9.5-plain", tmp_path / "old")
    server = ServerProcess(tmp_path / "old", port=start_server().port)
    server.launch()
    with pytest.raises(RuntimeError, match="if ZooKeeper still runs"):
        server.wait_until_it_serves()
    assert not (server.data_dir / "meta").exists()


@pytest.mark.tier("servers")
def test_the_most_advanced_server_of_an_ensemble_seeds_the_cluster(tmp_path):
    cell = CellProcesses(tmp_path, lambda _number: "")
    for number in (1, 2, 3):
        _, logs, truth = files.unpack("3.9.5-plain", cell[number - 1].data_dir.parent)
        if number != 3:
            log = newest(logs, "log")
            log.write_bytes(log.read_bytes()[: offsets(log)[-10 * number]])
    with cell:
        assert_serves(cell[0].address, truth)
        with connected(cell[1].address) as client:
            last = max(truth["nodes"], key=lambda path: truth["nodes"][path]["stat"][1] * (path != "/"))
            assert client.exists(last).mzxid == truth["nodes"][last]["stat"][1]


def test_an_export_says_when_zookeeper_needs_its_extended_types_off(tmp_path, capsys):
    data, logs, _ = files.unpack("3.4.6-ensemble", tmp_path / "old")
    assert main(["import", str(data), "--log-dir", str(logs), "--data-dir", str(tmp_path / "new")]) == 0
    assert main(["export", str(tmp_path / "back"), "--data-dir", str(tmp_path / "new")]) == 0
    printed = capsys.readouterr().out
    assert "all sessions will survive" in printed
    assert "a session of server 255 owns ephemeral znodes" in printed


@pytest.mark.tier("ci")
@pytest.mark.parametrize("is_written", [False, True])
def test_only_a_server_that_took_a_write_hides_zookeepers_data(tmp_path, is_written):
    data, logs, truth = files.unpack("3.8.0-gz-torn-log", tmp_path)
    server = ServerProcess(tmp_path, f'[log]\ndir = "{logs}"\n')
    moved = [(each / "version-2").rename(each / "moved") for each in (data, logs)]
    with server, connected(server.address) as client:
        if is_written:
            client.create("/own")
    for each in moved:
        each.rename(each.with_name("version-2"))
    with server, connected(server.address) as client:
        if is_written:
            assert client.exists("/own")
        else:
            assert_serves(server.address, truth)


def test_beside_a_data_directory_an_import_warns(tmp_path, capsys):
    data, _, _ = files.unpack("3.9.5-plain", tmp_path / "old")
    assert main(["import", str(data), "--data-dir", str(tmp_path / "new")]) == 0
    assert main(["import", str(data), "--data-dir", str(tmp_path / "new/data")]) == 0
    assert "new is a data directory" in capsys.readouterr().err
