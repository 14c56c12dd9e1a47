"""What znoded-client holds and needs, without building it. tests/contract/test_client_installs.py builds it."""

import configparser
import sys
import tomllib

import pytest
from packaging.requirements import Requirement

from client import contents
from tests.layout import LIBRARIES, PACKAGE, ROOT
from tests.testing.programs import run_program

PROJECT = tomllib.loads((ROOT / "client/pyproject.toml").read_text())["project"]
REQUIRED = {Requirement(each).name for each in PROJECT["dependencies"]}
#: What an application adds for one feature, as docs/reference/distributions.md lists it.
OPTIONAL = {"cryptography", "puresasl", "pyasn1", "pytest", "twisted"}
#: Imports every library where only the packages in its arguments are installed.
WITH_ONLY = """
import sys
class Absent:
    def find_spec(name, path, target=None):
        if name.split(".")[0] not in {*sys.stdlib_module_names, "znoded", *sys.argv[1:]}:
            raise ModuleNotFoundError(f"No module named {name!r}; import it only where it is used", name=name)
sys.meta_path.insert(0, Absent)
import znoded.client.asyncio_io, znoded.fencing, znoded.profiles.tls_settings, znoded.recipes
from znoded.testing import Cluster, Server
for optional in ("import znoded.client.twisted_io", "from znoded.testing import KazooTestCase"):
    try:
        exec(optional)
    except ModuleNotFoundError as error:
        print(error)
"""


@pytest.fixture(scope="module")
def imports():
    return contents.imports_by_file()


def test_it_has_the_libraries_and_of_the_rest_only_the_helpers_that_they_import(imports):
    packages = {path.relative_to(PACKAGE).parts[0] for path in imports}
    assert packages > LIBRARIES, "add the library to client/contents.py"
    assert not packages - {"__init__.py", "common", *contents.LIBRARIES}, "move it to library_core or common"
    assert {PACKAGE / "common" / f"{name}.py" for name in ("__init__", "atomic_file", "multiplex")} < set(imports)
    assert PACKAGE / "common" / "feature_level.py" not in imports


def test_every_import_is_of_its_own_files_or_of_a_declared_package(imports):
    """Imports inside functions count too."""
    allowed = {*sys.stdlib_module_names, *REQUIRED, *OPTIONAL, "znoded"}
    foreign = {
        f"{path.relative_to(ROOT)} imports {name.split('.')[0]}"
        for path, names in imports.items()
        for name in names
        if name.split(".")[0] not in allowed
    }
    assert not foreign, "znoded-client lacks it. Do without, or import it lazily and list it here and in the manual"
    assert {file for names in imports.values() for name in names for file in contents.files_of(name)} <= set(imports)


def test_the_libraries_import_with_the_requirements_alone_and_the_rest_names_what_it_needs():
    twisted, harness = run_program(WITH_ONLY, *REQUIRED).splitlines()
    assert "needs Twisted: pip install" in twisted
    assert harness.endswith("pip install cryptography")


def test_its_requirements_are_few_and_have_the_servers_bounds():
    setup = configparser.ConfigParser()
    setup.read(ROOT / "setup.cfg")
    assert len(REQUIRED - {"h11", "kazoo"}) <= 2
    assert set(PROJECT["dependencies"]) < set(setup["options"]["install_requires"].split())
    assert PROJECT["optional-dependencies"] == {"sasl": setup["options.extras_require"]["sasl"].split()}
    assert PROJECT["requires-python"] == setup["options"]["python_requires"]
