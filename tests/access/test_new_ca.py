"""The CA of a running cluster is replaced: those with new files carry on, and those with old ones are cut off."""

import shutil
from contextlib import ExitStack

import pytest
from kazoo.client import KazooClient, KazooState
from kazoo.retry import KazooRetry

from tests.support.cluster_processes import CellProcesses
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import free_port
from tests.support.waiting import wait_until
from znoded.command import main

pytestmark = pytest.mark.tier("servers")


def test_sessions_and_the_quorum_outlive_the_old_ca(tmp_path):
    pki, leaked = tmp_path / "pki", tmp_path / "leaked"
    ports = {place: free_port() for place in (1, 2, 3, "proxy", "old proxy")}

    def toml(place, folder=pki):
        own = f'certificate = "{folder}/member-1.crt"\nprivate_key = "{folder}/member-1.key"'
        return f"""
            [cluster.tls]\n{own}\nca = "{folder}/ca.crt"
            [client.tls]\nlisten = ["127.0.0.1:{ports[place]}"]\n{own}\nclient_ca = "{folder}/ca.crt"
        """

    def connect(place, folder):
        files = {"ca": f"{folder}/ca.crt", "certfile": f"{folder}/client.crt", "keyfile": f"{folder}/client.key"}
        client, states = KazooClient(f"127.0.0.1:{ports[place]}", timeout=40, use_ssl=True, **files), []
        stack.callback(client.close)
        stack.callback(client.stop)
        client.start(60)
        client.add_listener(states.append)
        return client, states

    main(["certs", str(pki), "--hosts=127.0.0.1"])
    main(["certs", str(pki), "--new-ca=trust"])
    shutil.copytree(pki, leaked)
    with CellProcesses(tmp_path, toml) as cluster, ExitStack() as stack:
        for place, folder in ("proxy", pki), ("old proxy", leaked):
            stack.enter_context(ProxyProcess(tmp_path / place, cluster.peer_addresses, toml(place, folder)))
        renewed = [connect(place, pki) for place in (1, 2, 3, "proxy")]
        outdated = [connect(place, leaked) for place in (1, "proxy", "old proxy")]
        for step in "sign", "finish":
            main(["certs", str(pki), f"--new-ca={step}"])
        wait_until(lambda: all(states for _, states in renewed + outdated), "every old connection ends")
        for client, states in renewed:
            wait_until(lambda client=client: client.connected, "the client is back")
            KazooRetry(max_tries=10)(client.create, "/written", sequence=True)
            assert KazooState.LOST not in states
        wait_until(lambda: not any(client.connected for client, _ in outdated), "the old keys stay out")
        logs = "".join(member.log() for member in cluster)
    assert "'CN=member-1' is signed by a CA that is no longer trusted" in logs
    assert "Traceback" not in logs
