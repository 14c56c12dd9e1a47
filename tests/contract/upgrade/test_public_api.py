"""The names in docs/reference/public-api.md keep the signatures of the last release, as griffe compares them."""

import gc
import re

import griffe
import pytest

from tests.contract.upgrade.conftest import COMMITS, LAST, check_out
from tests.support.server_process import ROOT

pytestmark = pytest.mark.tier("ci")


#: The changes that were made on purpose, as `describe` words them. Each has a step in the upgrade notes.
INTENDED = set()


def load(root):
    gc.disable()  # it would take half of the time
    try:
        return griffe.load("znoded", search_paths=[root], try_relative_path=False, allow_inspection=False)
    finally:
        gc.enable()


def public_names(root):
    """Relative to the package."""
    page = "".join(path.read_text() for path in (root / "docs").rglob("public-api.md"))
    rows = re.findall(r"^\| `znoded\.([\w.]+)` \|([^|]*)\|", page, re.MULTILINE)
    return {f"{module}.{name}" for module, names in rows for name in re.findall(r"`(\w+)`", names)}


def only(names, package):
    """A module with those of the names that the package has, so that griffe compares nothing else."""
    module = griffe.Module("znoded")
    for name in names:
        try:
            found = package[name]
        except KeyError:
            continue
        module.members[name] = found.final_target if found.is_alias else found
        module.members[name].public = True
    return module


def breaks(names, old, new):
    before, after = only(names, old), only(names, new)
    return [describe(each) for each in griffe.find_breaking_changes(before, after) if not is_harmless(each)]


def is_harmless(breakage):
    """Griffe reports two changes that break no caller."""
    if breakage.kind is griffe.BreakageKind.CLASS_REMOVED_BASE:  # it may be a base of a base now
        bases = {base.canonical_path for each in breakage.obj.mro() for base in each.bases}
        return all(base.canonical_path in bases for base in breakage.old_value)
    if breakage.kind is griffe.BreakageKind.PARAMETER_CHANGED_KIND:  # renamed, with the old name as a keyword
        before, after = list(breakage.old_value.function.parameters), list(breakage.obj.parameters)
        place = before.index(breakage.old_value)
        return breakage.new_value.kind is griffe.ParameterKind.keyword_only and any(
            each.kind is breakage.old_value.kind and each.name not in {old.name for old in before}
            for each in after[place : place + 1]
        )
    return False


def describe(breakage):
    values = (breakage.old_value, breakage.new_value)
    parameter = next((f"({each.name})" for each in values if isinstance(each, griffe.Parameter)), "")
    return f"{breakage.obj.path}{parameter}: {breakage.kind.value}"


def test_a_program_for_the_last_release_keeps_working(tmp_path):
    check_out(COMMITS[LAST], tmp_path, "znoded", "docs")
    names, old = public_names(ROOT) | public_names(tmp_path), load(tmp_path)
    assert "recipes.Lease" in only(names, old).members
    found = [each for each in breaks(names, old, load(ROOT)) if each not in INTENDED]
    assert not found, "\n".join(found)


def lease(parameters, bases="Base"):
    return f"class Base: ...\nclass Middle(Base): ...\nclass Lease({bases}):\n def __init__(self, {parameters}): ..."


CHANGES = {
    "optional argument": (lease("client, path, added=None"), None),
    "both names": (lease("connection=None, path=None, *, client=None"), None),
    "base in between": (lease("client, path", "Middle"), None),
    "renamed": (lease("connection, path"), "__init__(client): Parameter was removed"),
    "moved": (lease("path, client"), "(client): Positional parameter was moved"),
    "keyword only": (lease("client, *, path"), "(path): Parameter kind was changed"),
    "required argument": (lease("client, path, added"), "(added): Parameter was added as required"),
    "no base": (lease("client, path", ""), "Base class was removed"),
    "removed": ("", "Lease: Public object was removed"),
}


@pytest.mark.parametrize("change", CHANGES)
def test_the_check_passes_only_what_breaks_no_caller(tmp_path, change):
    def package(name, source):
        directory = tmp_path / name / "znoded"
        directory.mkdir(parents=True)
        (directory / "__init__.py").touch()
        (directory / "recipes.py").write_text("from znoded.lease import Lease" if source else "")
        (directory / "lease.py").write_text(source)
        return load(directory.parent)

    source, expected = CHANGES[change]
    found = breaks({"recipes.Lease"}, package("old", lease("client, path")), package("new", source))
    assert any(expected in each for each in found) if expected else not found, found
