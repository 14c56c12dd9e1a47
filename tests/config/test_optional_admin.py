"""`admin.optional`, which a zoo.cfg sets where ZooKeeper would start without its admin server."""

import socket

from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_until


def test_a_member_serves_although_its_optional_admin_port_is_taken(tmp_path):
    server = ServerProcess(tmp_path, "[admin]\noptional = true\n")
    with socket.create_server(("127.0.0.1", server.admin_port)):
        server.launch()
        try:
            wait_until(lambda: server.mode() == "standalone", server.log_path.read_text)
        finally:
            server.kill()
    assert "running without the admin listener" in server.log_path.read_text()
