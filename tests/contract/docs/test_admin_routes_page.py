"""docs/reference/admin-routes.md lists the routes that are served."""

import re

from tests.support.server_process import ROOT
from znoded.admin.listener.route import RunsOn
from znoded.daemon.admin_routes import CELLS_ROUTES, ROUTES

PROCESSES = {"all": RunsOn.ALL, "server": RunsOn.SERVER, "member": RunsOn.CLUSTER_MEMBER, "proxy": RunsOn.PROXY}


def rows(page):
    """Yield the routes, rule and processes of each row. What all rows share is in bold above their table."""
    for section in page.split("\n#"):
        shared = re.findall(r"\*\*(\w+)\*\*", section.partition("\n|")[0])
        for row in re.findall(r"^\| (`(?:GET|POST) .*) \|$", section, re.MULTILINE):
            yield *row.split(" | ")[:-1], *shared


def test_each_route_is_listed_with_its_access_rule_and_its_processes():
    page = (ROOT / "docs/reference/admin-routes.md").read_text()
    listed = {
        (method, path, rule, process)
        for routes, rule, at in rows(page)
        for method, path in re.findall(r"`(\w+) ([^`?]+)", routes)
        for process in PROCESSES[at]
    }
    assert listed == {
        (route.method, route.path, route.access.name.lower(), process)
        for route in (*ROUTES, *CELLS_ROUTES)
        for process in route.runs_on
    }
