"""However a request spells its target, access rules and handlers see the same path."""

import pytest

from tests.admin.harness import Admin, response
from tests.api.harness import ApiHarness, HttpClient

CONFIG = {"auth.require": ["sasl"], "auth.sasl_users": {"bob": "pw"}, "words.allow": ["*"]}
LOGIN = "Authorization: Basic Ym9iOnB3\r\n"
#: Spellings of /FIRST/SECOND. `escaped` is SECOND with its first letter as an escape, and `twice` escapes that again.
SAME = [
    "/{first}/{second}",
    "/{first}/{escaped}",
    "/{first}%2F{second}",
    "http://localhost/{first}/{second}",
    "HTTPS://[::1]:8080/{first}/{escaped}",
]
OTHER = [
    "//{first}/{second}",
    "/{first}//{second}",
    "/{first}/./{second}",
    "/{first}/x/../{second}",
    "/healthz/%2e%2e/{first}/{second}",
    "/{first}/{twice}",
    "/{first}/{second}%3F",
    "/{first}/{second};x",
    "/nothing?/{first}/{second}",
    "http://localhost//{first}/{second}",
]
INVALID = [
    "x{first}/{second}",
    "{first}/{second}",
    "%2F{first}/{second}",
    "\\{first}/{second}",
    "?/{first}/{second}",
    "*",
    "localhost:80",
    "http:///{first}/{second}",
    "ftp://localhost/{first}/{second}",
    "http://user@localhost/{first}/{second}",
    "/{first}/{second}#x",
    "/{first}/{second}%",
    "/{first}/%zz",
    "/{first}/{second}%00",
    "/{first}/%ff",
]


@pytest.fixture(scope="module", params=["admin", "api"])
def status_of(request):
    """The statuses without and with a login, for a route that needs one."""
    api = ApiHarness(**CONFIG)
    server, first, second, query = (
        (Admin.of(api), "commands", "dump", "") if request.param == "admin" else (api, "v1", "get", "?key=/")
    )
    escaped = f"%{ord(second[0]):x}{second[1:]}"

    def ask(spelling, headers, method="GET"):
        target = spelling.format(first=first, second=second, escaped=escaped, twice="%25" + escaped[1:])
        client = HttpClient(server, "127.0.0.1", "127.0.0.1")
        target += "" if target == "*" else query
        client.channel.dataReceived(f"{method} {target} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n".encode())
        api.settle()
        client.drop()
        return response(client).status

    return lambda spelling, **options: (ask(spelling, "", **options), ask(spelling, LOGIN, **options))


@pytest.mark.parametrize("spelling", SAME)
def test_each_spelling_of_a_route_has_its_rule(status_of, spelling):
    assert status_of(spelling) in [(401, 200), (403, 200)]


@pytest.mark.parametrize("spelling", OTHER)
def test_another_path_does_not_reach_the_route(status_of, spelling):
    assert status_of(spelling) == (404, 404)


@pytest.mark.parametrize("spelling", INVALID)
def test_an_invalid_target_is_a_bad_request(status_of, spelling):
    assert status_of(spelling) == status_of(spelling, method="OPTIONS") == (400, 400)


def test_the_host_of_an_absolute_url_is_checked(status_of):
    assert status_of("http://rebound.example/{first}/{second}") in [(403, 403), (421, 421)]
