"""The real route table and gate in memory, before a handler that only notes its calls."""

from dataclasses import replace
from itertools import product

import pytest
from twisted.logger import capturedLogs

from tests.admin import harness
from tests.admin.harness import SUPER, SUPER_DIGEST, Admin
from tests.http.access_rules import DOWNLOADS, may_call
from znoded.config import parse
from znoded.daemon.admin_routes import CELLS_ROUTES, ROUTES
from znoded.http.gate import EDIT_PATH
from znoded.http.route import RunsOn

LOGINS = {"anonymous": "", "any password": "app:guess", "SASL user": "app:secret", "superuser": SUPER}


class Handler:
    calls = 0

    async def handle(self, call):
        self.calls += 1
        if call.text("fail"):
            raise RuntimeError("a secret")
        return {}


@pytest.fixture
def serve(monkeypatch):
    def serve(routes, **keys):
        routes = [replace(route, handler=Handler.handle, runs_on=RunsOn.ALL) for route in routes]
        monkeypatch.setattr(harness, "ROUTES", routes)
        config = parse({"auth": {"super_digest": SUPER_DIGEST, "sasl_users": {"app": "secret"}}}, keys)
        return Admin(handler := Handler(), config=config), handler

    return serve


@pytest.mark.parametrize(
    ("protection", "callers"), [("auth.require", list(LOGINS)[1:]), ("admin.require", ["anonymous"])]
)
def test_each_route_runs_for_whom_it_should_and_nobody_else(serve, protection, callers):
    for routes in ROUTES, CELLS_ROUTES:
        admin, handler = serve(routes, **{protection: ["sasl"]})
        for route, caller in product(routes, callers):
            if (route.path, caller) == (EDIT_PATH, "superuser"):
                continue  # the real handler decides
            handler.calls = 0
            status, _ = admin.send(route.path.replace("*", "x"), method=route.method, user=LOGINS[caller]).answer()
            is_allowed = may_call(protection, "member", caller, route.method, route.path)
            assert (status, handler.calls) in ([(200, 1)] if is_allowed else [(401, 0), (403, 0)]), (route, caller)


def test_a_head_request_starts_no_download_and_no_change(serve):
    admin, handler = serve(ROUTES)
    for path in *DOWNLOADS, "/sessions/expire":
        assert (admin.ask(path, method="HEAD", user=SUPER).status, handler.calls) in ((404, 0), (405, 0))


@pytest.mark.parametrize("path", ["/znode", "/ui/api/znode"])
def test_an_internal_error_is_logged_and_not_shown(serve, path):
    with capturedLogs() as events:
        status, text = serve(ROUTES)[0].text(f"{path}?fail=1")
    assert (status, '"internal"' in text, "secret" in text) == (500, True, False)
    assert [each["log_failure"].type for each in events if "log_failure" in each] == [RuntimeError]
