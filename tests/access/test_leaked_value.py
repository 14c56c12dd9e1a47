"""The steps of docs/operate/security.md that get a leaked value out of the history, on a tree with no other writes."""

import shutil

import pytest

from tests.proxy.workers.processes import metrics
from tests.support.cluster_processes import CellProcesses
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_until
from znoded.command import main

pytestmark = pytest.mark.tier("servers")


SECRET = "hunter2-sesame"
SHORT_RETENTION = "[history]\nretention_ms = 1000\n"


def has_secret(directory):
    return any(SECRET.encode() in path.read_bytes() for path in directory.rglob("*") if path.is_file())


def test_a_leaked_value_leaves_the_history_new_backups_and_the_disks(tmp_path, capsys):
    def run(*arguments):
        assert not main(list(map(str, arguments)))
        return capsys.readouterr().out

    def shows(server):
        main(["history", "/db", "--admin", server.admin_url])
        return SECRET in capsys.readouterr().out

    def is_in_backup(name):
        run("backup", tmp_path / f"{name}.backup", "--admin", cluster[0].admin_url, "--data-dir", cluster[0].data_dir)
        run("restore", tmp_path / f"{name}.backup", "--data-dir", tmp_path / name)
        return has_secret(tmp_path / name)

    def restart_each(change):
        for member in cluster:
            member.stop()
            change(member)
            member.start()
            wait_until(lambda: run("status", "--admin", cluster[0].admin_url), ignoring=AssertionError)

    def configure(edit):
        def change(member):
            path = member.directory / "member.toml"
            path.write_text(edit(path.read_text()))

        restart_each(change)

    with (
        CellProcesses(tmp_path, lambda _number: "") as cluster,
        ProxyProcess(tmp_path / "proxy", cluster.peer_addresses) as proxy,
    ):
        run("create", "/db", SECRET, "--hosts", cluster.hosts)
        run("set", "/db", "other", "--hosts", cluster.hosts)
        assert all(map(shows, [*cluster, proxy]))
        assert is_in_backup("before")

        configure(lambda toml: toml + SHORT_RETENTION)
        wait_until(lambda: not any(map(shows, cluster)))
        assert not is_in_backup("after")
        configure(lambda toml: toml.removesuffix(SHORT_RETENTION))
        proxy.restart()
        assert not any(map(shows, [*cluster, proxy]))

        restart_each(lambda member: shutil.rmtree(member.data_dir))
        assert not any(has_secret(member.data_dir) for member in cluster)
        assert run("get", "/db", "--hosts", cluster.hosts).strip() == "other"


def test_an_expiry_is_stored_without_another_log_entry(tmp_path):
    with ServerProcess(tmp_path, "[history]\nretention_ms = 3000\n[log]\ncheckpoint_interval_ms = 10\n") as server:
        assert not main(["create", "/db", SECRET, "--hosts", server.hosts])
        assert not main(["set", "/db", "other", "--hosts", server.hosts])
        wait_until(lambda: metrics(server.admin_port)["history_oldest_revision"] > 0)
        wait_until(lambda: metrics(server.admin_port)["history_bytes"] == 0)
        backup, restored = str(tmp_path / "backup"), tmp_path / "restored"
        assert not main(["backup", backup, "--admin", server.admin_url, "--data-dir", str(server.data_dir)])
    assert not main(["restore", backup, "--data-dir", str(restored)])
    assert not has_secret(restored)
