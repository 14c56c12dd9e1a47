"""Asking a ZooKeeper that has only a TLS port for its mode."""

from __future__ import annotations

import socket
import ssl
import struct
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from tests.support.pki import Pki
from znoded.migrate.in_place import probe
from znoded.migrate.in_place.probe import Probe
from znoded.migrate.in_place.steps import Listens


def test_zookeeper_is_shown_its_own_certificate_only_where_it_has_no_plain_port(host, monkeypatch):
    pki, clients = Pki(host.home), Pki(host.home, "clients")
    own = str(pki.issue("own").pem)
    table = {"client": {"tls": {"listen": ["127.0.0.1:2281"], "certificate": own, "client_ca": str(clients.ca)}}}
    both = replace(host.plan, table=table, offer=replace(host.plan.offer, secure=("", 2281)))
    assert [Probe(both).local_state(each) for each in (False, True)] == [
        (Listens.PUBLIC, "follower"),
        (Listens.NOWHERE, ""),
    ]
    secure, host.zookeeper = Probe(replace(both, offer=replace(both.offer, plain=None))), Listens.PRIVATE
    assert secure.local_state(False) == (Listens.PRIVATE, "follower")

    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=pki.ca)
    context.load_cert_chain(own)
    context.verify_mode, context.verify_flags = ssl.CERT_REQUIRED, ssl.VERIFY_DEFAULT
    near, far = socket.socketpair()

    def serve():
        with context.wrap_socket(far, server_side=True) as stream:
            assert struct.unpack("ll", near.getsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, 16)) == (600, 0)
            assert stream.recv(4) == b"srvr"
            stream.sendall(b"Mode: obs")
            stream.sendall(b"erver\n\xff")

    monkeypatch.setattr(probe, "TIMEOUT_S", 600)
    monkeypatch.setattr(socket, "create_connection", lambda _address, timeout_s: near.settimeout(timeout_s) or near)
    with ThreadPoolExecutor() as pool, near:
        pool.submit(serve)
        assert (secure.public, secure.mode_at(secure.public)) == ("127.0.0.1:2281", "observer")
