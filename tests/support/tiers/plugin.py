"""pytest's marker `tier` and option `--tier`, each tier's timeout, and the report of CPU time."""

from __future__ import annotations

import os
from contextlib import suppress
from importlib import import_module

import pytest

from tests.support.tiers.table import BUDGETS_S, CI, TEST, mistakes_in, possible_in, tier_of

#: For a test of `make full`. pyproject.toml has the timeout of the others.
FULL_TIMEOUT_S = 3600


def pytest_addoption(parser):
    parser.addoption(
        "--tier",
        choices=list(BUDGETS_S),
        help="run only this tier; by default all tests of the given paths, or else `test`",
    )


def chosen_tier(config):
    has_paths = config.args_source is pytest.Config.ArgsSource.ARGS
    return config.getoption("tier") or (None if has_paths else TEST)


def pytest_configure(config):
    config.option.tier = chosen_tier(config)  # xdist passes the options on to its workers
    config.addinivalue_line(
        "markers", "tier(name, *, only, page, first): the tier of a test, a class or a file; see CONTRIBUTING.md"
    )


def pytest_ignore_collect(collection_path, config):
    """Skip the import of a file that has no test of the tier."""
    if config.option.tier and collection_path.match("test_*.py"):
        return config.option.tier not in possible_in(collection_path) or None
    return None


def pytest_collection(session):
    """Let each xdist worker import its own share of the tier's files first.

    pytest compiles a test file slowly and caches the result. In a fresh checkout, all workers would compile every file.
    """
    config = session.config
    if hasattr(config, "workerinput") and config.option.tier and config.args == ["tests"]:
        number, count = int(config.workerinput["workerid"].removeprefix("gw")), config.workerinput["workercount"]
        for path in sorted(config.rootpath.glob("tests/**/test_*.py"))[number::count]:
            if not pytest_ignore_collect(path, config):
                with suppress(Exception, pytest.skip.Exception):  # the collection reports it
                    import_module(".".join(path.relative_to(config.rootpath).with_suffix("").parts))


@pytest.hookimpl(hookwrapper=True)
def pytest_make_collect_report(collector):
    """Fail the collection of a file that has a wrong `tier` marker."""
    report = (yield).get_result()
    items = [each for each in report.result if each.parent is collector and isinstance(each, pytest.Function)]
    if mistakes := set(mistakes_in(items)):
        report.outcome, report.longrepr = "failed", "\n".join(sorted(mistakes))


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    if tier := config.option.tier:
        config.hook.pytest_deselected(items=[item for item in items if tier_of(item) != tier])
        items[:] = [item for item in items if tier_of(item) == tier]
        items.sort(key=lambda item: not starts_first(item))
    for item in items:
        set_timeout(item)


def starts_first(item):
    return any(marker.kwargs.get("first") for marker in item.iter_markers("tier"))


def set_timeout(item):
    """Choose a test's timeout. It is a signal that fails the test, so that its fixtures still stop their servers.

    A running reactor would log that failure and go on, so a test that runs in one has its process ended instead.
    """
    options = {}
    if tier_of(item) not in (TEST, CI) and item.config.getoption("timeout") is None:
        options["timeout"] = FULL_TIMEOUT_S
    if hasattr(getattr(item, "obj", None), "_pytest_twisted_mark"):
        options["method"] = "thread"
    if options:
        item.add_marker(pytest.mark.timeout(**options))


def pytest_unconfigure(config):
    """Print the CPU time of this process and its descendants. Machines differ, so it never fails the run."""
    reporter = config.pluginmanager.get_plugin("terminalreporter")
    if reporter and config.option.tier and not config.option.collectonly and not config.option.help:
        used_s, budget_s = sum(os.times()[:4]), BUDGETS_S[config.option.tier]
        advice = "; move tests to the next tier" if used_s > budget_s else ""
        reporter.write_line(f"CPU time: {used_s:.0f} s, against a budget of {budget_s} s{advice}")
