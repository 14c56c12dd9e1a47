"""Routes of the admin listener on a real site, without a socket."""

import json
from http.client import HTTPResponse
from io import BytesIO
from types import SimpleNamespace

from twisted.internet.task import Clock

from tests.api.harness import HttpClient
from znoded.access.operator import OperatorAccess
from znoded.admin.listener.gate import Gate
from znoded.admin.listener.limits import UNREAD_BYTES, OperatorSite
from znoded.admin.listener.route import RunsOn
from znoded.admin.listener.router import Router
from znoded.config import parse
from znoded.config.memory import buffer_bytes
from znoded.daemon.admin_routes import ROUTES, front_end_handlers
from znoded.status.prometheus import MetricCollector

SUPER = "super:test"
SUPER_DIGEST = "super:D/InIHSb7yEEbrWz8b9l71RjZJU="


class Admin:
    """Serves those of the real routes that `handlers` have methods for."""

    def __init__(self, *handlers, config=None, clock=None, data_dir=None, process=RunsOn.CLUSTER_MEMBER, settle=None):
        config = config or parse({"auth": {"super_digest": SUPER_DIGEST}}, {})
        methods = [method for each in handlers for method in vars(type(each)).values()]
        self.gate = Gate(lambda: config, OperatorAccess(data_dir and str(data_dir), config.auth))
        router = Router([route for route in ROUTES if route.handler in methods], handlers, process, self.gate)
        unread_bytes = buffer_bytes(config, UNREAD_BYTES)
        self.site = OperatorSite(router, clock or Clock(), "admin", 10_000, self.gate, unread_bytes)
        self._settle = settle or (lambda: None)

    @classmethod
    def of(cls, server, *handlers):
        """The routes that every process has, and those of `handlers`, on an in-memory member."""
        member = server.member
        common = front_end_handlers(server.parts, MetricCollector(), member.role.readiness)
        return cls(*common, *handlers, config=member.config, clock=server.clock, settle=server.settle)

    def send(self, path, to="127.0.0.1", headers=None, **options):
        """The connection on which a request was sent."""
        client = HttpClient(self, "127.0.0.1", to)
        client.send(path, headers={"Host": "localhost", **(headers or {})}, **options)
        return client

    def ask(self, path, **options):
        client = self.send(path, **options)
        self._settle()
        answer = response(client)
        client.drop()
        return answer

    def text(self, path, **options):
        answer = self.ask(path, **options)
        return answer.status, answer.read().decode()

    def json(self, path, **options):
        status, text = self.text(path, **options)
        return status, json.loads(text)


def response(client):
    """What has come on a connection."""
    answer = HTTPResponse(SimpleNamespace(makefile=lambda _mode: BytesIO(client.transport.value())))
    answer.begin()
    return answer
