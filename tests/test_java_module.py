"""What can be checked of java/ without Java. tests/systems/interop/java_examples builds and runs it."""

import math
from xml.etree import ElementTree

import pytest

from tests.layout import ROOT
from znoded import __version__
from znoded.common.lock_queue import LockQueue, parse
from znoded.library_core.instance_format import Instance, encode
from znoded.library_core.shard_set import owners
from znoded.library_core.tenure import Tenure

POM = ElementTree.parse(ROOT / "java/pom.xml")


def vectors(name):
    """Return the words of each case in a file that VectorsTest.java reads too."""
    lines = (ROOT / "java/src/test/resources" / name).read_text().splitlines()
    return [line.split() for line in lines if line and not line.startswith("#")]


def test_the_module_and_its_page_have_the_projects_version():
    assert POM.findtext("{*}version") == __version__
    assert f"<version>{__version__}</version>" in (ROOT / "docs/develop/java.md").read_text()


def test_the_module_brings_no_library_into_a_users_project():
    assert {each.findtext("{*}scope") for each in POM.iterfind("{*}dependencies/*")} == {"provided", "test"}


@pytest.mark.parametrize("words", vectors("queue-order.txt"))
def test_python_orders_a_queue_as_java_does(words):
    names = [word.lstrip("~!") for word in words]
    queue = LockQueue(sorted(filter(None, (parse(name.encode()) for name in names))))
    assert [each.name if each.can_hold else f"~{each.name}" for each in queue] == [
        word for word in words if not word.startswith("!")
    ]


@pytest.mark.parametrize("words", vectors("standing.txt"))
def test_python_decides_the_standing_as_java_does(words):
    tenure = Tenure(0, 10, math.inf)
    for word in words:
        now_s, step, *arguments = word.split(":")
        if step == "disconnect":
            tenure.contact_lost(int(now_s))
        elif step == "confirm":
            tenure.set_timeout(int(arguments[1]))
            tenure.confirm(int(arguments[0]), int(now_s))
        else:
            assert tenure.standing(int(now_s)).name == step, word


@pytest.mark.parametrize("words", vectors("shard-owners.txt"))
def test_python_assigns_shards_as_java_does(words):
    workers = words[: words.index("|")]
    expected = {shard: workers[int(index)] for shard, index in (word.split("=") for word in words[len(workers) + 1 :])}
    assert owners(reversed(expected), reversed(workers)) == expected


@pytest.mark.parametrize("words", vectors("shard-workers.txt"))
def test_python_registers_a_worker_as_java_does(words):
    data = encode("workers", Instance("1f", words[0], None), 7, has_metadata=False, origin=None, is_drained=False)
    assert data.decode() == " ".join(words[1:])
