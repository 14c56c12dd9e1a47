"""What a client port's answer says about its server."""

import socket

from tests.support.server_process import ServerProcess
from znoded.cli.connection.old_releases import FIRST_WITH_PROBE
from znoded.cli.connection.servers import query_server
from znoded.common.feature_level import build_id, parse_release


def test_releases_are_compared_as_numbers():
    old, new = (parse_release(f"3.9.3-{build_id(each)}, built".encode()) for each in ("0.3.0", "0.10.1"))
    assert () < old < FIRST_WITH_PROBE < new
    assert parse_release(b"3.9.3-" + b"c" * 40) == ()


def test_this_release_is_recognized_by_a_plain_srvr(tmp_path):
    with ServerProcess(tmp_path) as server:
        found = query_server(lambda: socket.create_connection(("127.0.0.1", server.port), 60), "127.0.0.1", b"srvr")
    assert found.is_znoded
    assert not found.is_zookeeper
