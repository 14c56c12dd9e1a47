"""The fixtures give the address of the HTTP API."""

import pytest

from znoded.testing import Cluster, Server, ports


@pytest.mark.parametrize(
    ("api", "url"),
    [
        ({"listen": "127.0.0.1:2380"}, "http://127.0.0.1:2380"),
        ({"listen": ":2380"}, "http://127.0.0.1:2380"),
        ({"listen": "[::1]:2380"}, "http://[::1]:2380"),
        ({"listen": "tcp:2380"}, "http://127.0.0.1:2380"),
        ({"listen": r"tcp6:2380:interface=\:\:1:backlog=5"}, "http://[::1]:2380"),
        ({"listen": "ssl:2380:privateKey=key.pem:interface=localhost"}, "https://localhost:2380"),
        ({"listen": "localhost:2380", "tls": {}}, "https://localhost:2380"),
    ],
)
def test_a_listener_of_the_configuration_is_kept(api, url):
    server = Server({"api": api})
    assert server.api_url == url
    server.close()


@pytest.mark.parametrize("listen", ["", "unix:api.sock"])
def test_without_a_tcp_listener_there_is_no_address(listen):
    server = Server({"api": {"listen": listen}})
    with pytest.raises(RuntimeError, match="has no HTTP API on a TCP port"):
        _ = server.api_hosts
    server.close()


@pytest.mark.parametrize("config", ["", 'api.listen = "127.0.0.1:0"'])
def test_each_member_has_a_free_port(config):
    cluster = Cluster(config=config)
    taken = {member.api_port for member in cluster}
    assert len(taken & ports._reserved) == 3
    assert cluster.api_hosts == ",".join(f"127.0.0.1:{member.api_port}" for member in cluster)
    cluster.close()
    assert not taken & ports._reserved
