"""Scripted answers of three members and a proxy to the operator's machine."""

import json
from dataclasses import asdict, replace
from types import SimpleNamespace

from tests.cli.running import Znoded
from znoded.admin.responses.cluster import CLUSTER
from znoded.cli.connection.servers import Server
from znoded.common.addresses import Address
from znoded.deploy.installer.facts import Member
from znoded.deploy.rollout.targets import Target

ID, OTHER_ID = "aa11", "bb22"
A, B, C = MEMBERS = tuple(
    Target(f"member-{number}", (host,), (f"{host}:2281",), Member(number, f"{host}:2888", client=f"{host}:2281"), False)
    for number, host in ((1, "a"), (4, "b"), (7, "c"))
)
PROXY = Target("proxy-2", ("p",), ("p:2281",), None, False)
DELETED = replace(C, line=None, is_deleted=True)


class Cluster:
    """`servers` are the answers by address, and `rows` the members by number. The profile names `tunnel:9`."""

    def __init__(self, directory):
        self.directory, self.profiles = directory, set()
        self.servers = {f"{host}:2281": Server(ID, member=n) for host, n in zip("abcp", (1, 4, 7, None), strict=True)}
        healthy = {"phase": "voter", "blocks": "", "connected": True}
        self.rows = {each.line.number: asdict(each.line) | healthy | {"leads": each is A} for each in MEMBERS}
        #: What the servers say of themselves in the cluster's report.
        self.reports = []

    def connection_of(self, flags):
        self.profiles.add(flags["profile"])
        answers = {(ID, CLUSTER): {"members": list(self.rows.values()), "servers": self.reports}}
        admin = SimpleNamespace(json=lambda endpoint: answers.get((flags["cluster_id"], endpoint), {}))
        return SimpleNamespace(addresses=[Address("tunnel", 9)], tls_context="TLS", admin=admin)

    def connect(self, address, _timeout_s, tls, name):
        assert (tls, name) == ("TLS", address.host)
        if str(address) not in self.servers:
            raise OSError("unplugged")
        return self.servers[str(address)]

    def run(self, command, given):
        return Znoded()("rollout", command, self.directory, stdin=json.dumps(asdict(given)).encode())
