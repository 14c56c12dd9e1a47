"""constraints.txt agrees with setup.cfg, and leaves no library unpinned."""

import configparser
import re
from importlib.metadata import distributions
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet
from packaging.utils import canonicalize_name
from packaging.version import Version

ROOT = Path(__file__).parent.parent
SETUP = configparser.ConfigParser()
SETUP.read(ROOT / "setup.cfg")
PYTHONS = re.findall(r"Python :: (3\.\d+)", SETUP["metadata"]["classifiers"])
PINS = dict(re.findall(r"^([\w-]+)==(\S+)", (ROOT / "constraints.txt").read_text(), re.MULTILINE))


def declared(without=()):
    extras = [text for name, text in SETUP["options.extras_require"].items() if name not in without]
    return [Requirement(line) for text in (SETUP["options"]["install_requires"], *extras) for line in text.split()]


@pytest.mark.tier("ci")
@pytest.mark.parametrize("python", PYTHONS)
def test_all_that_users_install_is_pinned_within_its_bounds(python):
    """A library's own requirements are known only if its pinned version is installed, as it is in CI."""
    installed = {(canonicalize_name(each.name), each.version): each for each in distributions()}
    environment = {"python_version": python, "python_full_version": f"{python}.0"}
    waiting = declared(without=("docs", "lint", "test"))
    while waiting:
        requirement = waiting.pop()
        name = canonicalize_name(requirement.name)
        assert name in PINS
        assert PINS[name] in requirement.specifier, name
        if library := installed.get((name, PINS[name])):
            assert python in SpecifierSet(library.metadata.get("Requires-Python", "")), name
            cases = [{**environment, "extra": extra} for extra in ("", *requirement.extras)]
            needed = map(Requirement, library.requires or ())
            waiting += [each for each in needed if not each.marker or any(map(each.marker.evaluate, cases))]


@pytest.mark.parametrize("name", ["kazoo", "pyopenssl", "twisted"])
def test_a_library_whose_private_names_are_used_gets_only_patch_releases(name):
    tested = Version(PINS[name])
    (bounds,) = {each.specifier for each in declared() if canonicalize_name(each.name) == name}
    assert f"<{tested.major}.{tested.minor + 1}" in map(str, bounds)
