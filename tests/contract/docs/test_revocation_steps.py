"""A revocation without Ansible, on an installed cluster with a proxy that has workers."""

import re
import socket
import ssl
from contextlib import ExitStack, suppress

import pytest

from tests.support.bundles import INSTALL_MEMBERS, RENEW, Operator
from tests.support.waiting import wait_until

pytestmark = pytest.mark.tier("servers")


INSTALL = "tar -c {0} | ssh zk{1}.example 'tar -x && sudo sh {0}/install.sh'"
#: A connect request for a session of 40 s.
CONNECT = b"".join(each.to_bytes(4) for each in (44, 0, 0, 0, 40_000, 0, 0, 16, 0, 0, 0, 0))
GET = b"HEAD / HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"
DOORS = [(host, port) for host in (1, 4) for port in (2281, 2281, 2281, 2380, 8080, 7000)]


def test_a_revoked_key_is_shut_out_everywhere_without_a_restart(tmp_path):
    def key_of(name):
        context = ssl.create_default_context(cafile=tmp_path / "prod/ca.crt")
        context.load_cert_chain(*(tmp_path / f"prod/{name}.{kind}" for kind in ("crt", "key")))
        return context

    def served(key, number, port):
        """An open connection that has got an answer, or None."""
        with suppress(OSError):
            plain = stack.enter_context(socket.create_connection((f"127.0.0.{number}", operator.ports[port]), 20))
            secure = stack.enter_context(key.wrap_socket(plain, server_hostname=f"127.0.0.{number}"))
            secure.sendall(CONNECT if port == 2281 else GET)
            return secure if secure.recv(65536) else None

    def is_closed(connection):
        connection.setblocking(False)
        try:
            return not connection.recv(65536)
        except OSError as error:
            return not isinstance(error, ssl.SSLWantReadError)

    def status():
        return " ".join(operator.run("znoded status --profile admin.toml || true", "prod").split())

    def journal(number):
        return (tmp_path / f"machines/127.0.0.{number}/journal").read_text()

    revoke, new_key = "znoded certs . --revoke app\n", "znoded certs . --renew --clients app"
    with Operator(tmp_path) as operator, ExitStack() as stack:
        step_3, install_proxy = INSTALL_MEMBERS, INSTALL.format("proxy-1", 4)
        operator.run("znoded init prod --hosts zk1.example,zk2.example,zk3.example --proxies zk4.example")
        operator.run(r"sed -i 's/^\[client\]/&\nworkers = 2/' proxy-1/znoded.toml", "prod")
        operator.run(step_3 + install_proxy, "prod")
        leaked = key_of("app")
        operator.run(RENEW, "prod")
        wait_until(lambda: all(served(leaked, *door) for door in DOORS), "every port serves")
        idle, bystander = [served(leaked, *door) for door in DOORS], served(key_of("admin"), 1, 2281)

        operator.run(revoke + step_3, "prod")
        wait_until(lambda: re.findall(r"(\w+) \S+ lacks the revocation", status()) == ["proxy"], "status warns")
        operator.run(install_proxy, "prod")
        wait_until(lambda: all(map(is_closed, idle)), "the idle connections are closed")
        assert all("'CN=app' is revoked" in journal(number) for number in (1, 4))
        assert not is_closed(bystander)
        assert not any(served(leaked, *door) for door in DOORS)
        assert served(key_of("prometheus/prometheus"), 1, 7000)
        wait_until(lambda: "lacks" not in status(), "every server has the list")
        operator.run(new_key, "prod")
        assert all(served(key_of("app"), *door) for door in DOORS)

        operator.run("znoded certs . --revoke member-3,proxy-1", "prod")
        for number in 1, 2:
            operator.run(INSTALL.format(f"member-{number}", number), "prod")
        for name in "member-3", "proxy-1":
            wait_until(lambda name=name: f"'CN={name}' is revoked" in journal(1) + journal(2), f"{name} is cut off")
        wait_until(lambda: not status().startswith("healthy"), "status misses the member")
        operator.run(f"znoded certs . --renew --hosts member-3,proxy-1\n{step_3}{install_proxy}", "prod")
        wait_until(lambda: status().startswith("healthy") and served(key_of("app"), 4, 2281), "both are back")
        assert "Traceback" not in "".join(map(journal, (1, 2, 3, 4)))
