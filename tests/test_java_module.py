"""What can be checked of java/ without Java. tests/systems/interop/java_examples builds and runs it."""

from xml.etree import ElementTree

from tests.layout import ROOT
from znoded import __version__

POM = ElementTree.parse(ROOT / "java/pom.xml")


def test_the_module_and_its_page_have_the_projects_version():
    assert POM.findtext("{*}version") == __version__
    assert f"<version>{__version__}</version>" in (ROOT / "docs/develop/java.md").read_text()


def test_the_module_brings_no_library_into_a_users_project():
    assert {each.findtext("{*}scope") for each in POM.iterfind("{*}dependencies/*")} == {"provided", "test"}
