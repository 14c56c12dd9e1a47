"""What every interop test shares: the marker, and the one rule about parts that are not there."""

from __future__ import annotations

import importlib.util
import os
import shutil
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, NoReturn

import pytest

from tests.systems.interop.web_page import TIMEOUT_MS

REQUIRE_VARIABLE = "ZNODED_REQUIRE_INTEROP"
HERE = Path(__file__).parent
CHROMIUM_FLAGS = ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update"]


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark everything below this folder `interop`; other folders' tests are left alone."""
    for item in items:
        if HERE in item.path.parents:
            item.add_marker(pytest.mark.interop)


def missing(reason: str) -> NoReturn:
    """Skip the test because a foreign part is absent; fail it where the parts must be there (CI sets the variable).

    `reason` says what is absent and how to get it.
    """
    if os.environ.get(REQUIRE_VARIABLE) == "1":
        pytest.fail(f"{REQUIRE_VARIABLE}=1 and {reason}", pytrace=False)
    pytest.skip(reason)


class Parts:
    """Asks for the programs, files and modules a test needs; see `missing` for what happens when one is absent."""

    def program(self, name: str, package: str, also_in: Iterable[str] = ()) -> str:
        """Return the path of program `name`; `also_in` are folders outside PATH where Debian puts it."""
        search_path = os.pathsep.join([os.environ.get("PATH", os.defpath), *also_in])
        found = shutil.which(name, path=search_path)
        if found is None:
            missing(f"no program {name}: install {package}")
        return found

    def file(self, pattern: str, package: str) -> Path:
        """Return the last file, in name order, that matches the absolute glob `pattern`."""
        found = sorted(Path("/").glob(pattern.lstrip("/")))
        if not found:
            missing(f"no file {pattern}: install {package}")
        return found[-1]

    def module(self, name: str, package: str) -> None:
        """Check that the Python module `name` can be imported by the interpreter that runs the tests."""
        if importlib.util.find_spec(name) is None:
            missing(f"no Python module {name}: pip install {package}")

    def missing(self, reason: str) -> NoReturn:
        """For any other absent part: skip or fail with `reason`."""
        missing(reason)


@pytest.fixture(scope="session")
def parts() -> Parts:
    """The one way for an interop test to ask for what it does not bring along."""
    return Parts()


@pytest.fixture(scope="module")
def browser(parts: Parts) -> Iterator[Any]:
    """Headless Chromium, shared by the tests of one file."""
    parts.module("playwright", "playwright")
    chromium = parts.program("chromium", "chromium")
    from playwright.sync_api import sync_playwright

    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=chromium, args=CHROMIUM_FLAGS)


@pytest.fixture
def expect(browser):
    from playwright.sync_api import expect

    expect.set_options(timeout=TIMEOUT_MS)
    return expect


@pytest.fixture
def page(browser):
    """A tab. The test fails on a script error, a violation of the policy, or a request to another host."""
    page = browser.new_page(viewport={"width": 1280, "height": 800})
    page.set_default_timeout(TIMEOUT_MS)
    problems = []
    page.on("pageerror", lambda error: problems.append(error))
    page.on("console", lambda line: "Content Security Policy" in line.text and problems.append(line.text))
    page.on("request", lambda request: request.url.startswith("http://127.0.0.1:") or problems.append(request.url))
    yield page
    page.close()
    assert problems == []
