"""What a client port's answer says about its server."""

import socket

from tests.support.server_process import ServerProcess
from znoded.cli.connection.servers import ask_server


def test_this_release_is_recognized_by_a_plain_srvr(tmp_path):
    with ServerProcess(tmp_path) as server:
        found = ask_server(lambda: socket.create_connection(("127.0.0.1", server.port), 60), "127.0.0.1", b"srvr")
    assert found.is_znoded
    assert not found.is_zookeeper
