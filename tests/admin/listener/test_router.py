"""The real route table and gate in memory, before a handler that only notes its calls."""

from dataclasses import replace
from itertools import product

import pytest
from twisted.logger import capturedLogs

from tests.admin import harness
from tests.admin.harness import SUPER, SUPER_DIGEST, Admin
from tests.admin.listener.access_rules import DOWNLOADS, may_call
from znoded.access.operator import TOKEN_FILE
from znoded.admin.listener.gate import EDIT_PATH
from znoded.admin.listener.limits import BODY_BYTES
from znoded.admin.listener.route import RunsOn
from znoded.config import parse
from znoded.daemon.admin_routes import CELLS_ROUTES, ROUTES
from znoded.tree.acl import digest_id

LOGINS = {"anonymous": "", "any password": "app:guess", "SASL user": "app:secret", "superuser": SUPER}


class Handler:
    calls = 0

    async def handle(self, call):
        self.calls += 1
        if call.text("fail"):
            raise RuntimeError("a secret")
        return {}


@pytest.fixture
def serve(monkeypatch, tmp_path):
    def serve(routes, **keys):
        routes = [replace(route, handler=Handler.handle, runs_on=RunsOn.ALL) for route in routes]
        monkeypatch.setattr(harness, "ROUTES", routes)
        config = parse({"auth": {"super_digest": SUPER_DIGEST, "sasl_users": {"app": "secret"}}}, keys)
        return Admin(handler := Handler(), config=config, data_dir=tmp_path), handler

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


def test_only_a_login_of_a_required_scheme_counts(serve, tmp_path):
    (tmp_path / TOKEN_FILE).write_text("t" * 32)
    right = {"digest": [SUPER, "ann:pw", "bob:pw"], "sasl": ["app:secret"], "token": [":" + "t" * 32]}
    users = [*(user for each in right.values() for user in each), "ann:guess", "app:guess", ":" + "t" * 31]
    listed = [digest_id(each).decode() for each in (b"ann:pw", b"bob:pw")]
    for schemes in ["digest"], ["sasl"], ["token"], list(right):
        admin, _ = serve(ROUTES, **{"admin.require": schemes, "admin.digest_users": listed * ("digest" in schemes)})
        admitted = [user for user in users if admin.ask("/metrics", user=user).status == 200]
        assert admitted == [user for scheme in schemes for user in right[scheme]]


def test_a_wrong_password_in_the_pages_own_dialog_opens_no_prompt_of_the_browser(serve):
    admin, _ = serve(ROUTES, **{"admin.require": ["sasl"]})
    answers = [admin.ask(path, user=user) for path, user in product(["/znode", "/ui/api/znode"], ["", "app:guess"])]
    assert ["Basic" in each.getheader("www-authenticate") for each in answers] == [True, True, True, False]


def test_even_the_listeners_own_page_may_post_nothing_but_an_edit(serve):
    admin, _ = serve(ROUTES)
    options = {"method": "POST", "user": SUPER, "headers": {"Origin": "http://localhost"}}
    paths = [route.path for route in ROUTES if route.method == "POST"]
    assert [path for path in paths if admin.ask(path, **options).status != 403] == [EDIT_PATH]


def test_who_is_no_operator_may_send_a_large_body_only_as_an_edit_that_is_allowed(serve):
    for is_allowed, path, size_bytes, status in [
        (True, EDIT_PATH, 2 * BODY_BYTES, 200),
        (True, EDIT_PATH, 2 * BODY_BYTES + 1, 413),
        (False, EDIT_PATH, BODY_BYTES + 1, 413),
        (True, "/znode/counters", BODY_BYTES + 1, 413),
    ]:
        admin, _ = serve(ROUTES, **{"admin.edit": is_allowed, "limits.frame_bytes": BODY_BYTES})
        assert admin.ask(path, body=bytes(size_bytes), user="app:secret").status == status
