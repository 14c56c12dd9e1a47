"""The files of the web page, without a browser."""

import re

import pytest

from tests.admin.harness import Admin
from znoded.admin.ui.page import Page


def get(path, **headers):
    return Admin(Page()).ask(f"/{path}", headers=headers)


def test_every_file_that_the_page_names_is_served_and_can_be_revalidated():
    names = re.findall(r'"(ui/[\w.]+)"', get("").read().decode())
    assert "ui/app.js" in names
    for name in names:
        headers = get(name).headers
        assert "default-src 'none'" in headers["content-security-policy"]
        again = get(name, **{"If-None-Match": headers["etag"]})
        assert (again.status, again.read()) == (304, b"")


@pytest.mark.parametrize(("path", "location"), [("ui", "./"), ("ui/", "../")])
def test_the_folder_leads_to_the_page(path, location):
    assert get(path).headers["location"] == location


def test_nothing_else_of_the_package_is_served():
    assert get("ui/../page.py").status == 404
