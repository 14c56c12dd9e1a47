"""znoded-client in fresh environments: alone, from each kind of source, and beside the server's distribution."""

import json
import re
import shutil
import subprocess
import sys

import pytest

from tests.support.environments import CLIENT, ROOT, Environment, client_environment
from tests.support.trial_machine import trial_machine
from znoded import __version__
from znoded.testing import Server

pytestmark = pytest.mark.tier("servers")


IMPORTS = "import znoded.client.asyncio_io, znoded.fencing, znoded.recipes, znoded.testing.cluster"
#: Prints the version, and each folder from which a module of znoded was loaded.
ORIGINS = f"""{IMPORTS}
import sys
files = [module.__file__ for name, module in sys.modules.items() if name.split(".")[0] == "znoded"]
print(znoded.__version__, *{{file.rpartition("/znoded/")[0] for file in files}})
"""
TOUR = """
from twisted.internet.task import react
from tests.testing.tour import tour
from znoded.client.twisted_io import twisted_client
from znoded.testing import Cluster

async def read(reactor, hosts):
    async with twisted_client(reactor, hosts) as client:
        print((await client.get("/kept")).key)

with Cluster() as cluster:
    tour(cluster)
    react(read, [cluster.api_hosts])
"""
ONE_SERVER = "def test_a_server(znoded_server):\n    znoded_server.disconnect_clients()\n"


def examples_of(page):
    return re.findall(r"^```python\n(.*?)^```$", (ROOT / "docs" / page).read_text(), re.M | re.S)


def site_packages(environment):
    return next(environment.bin.parent.glob("lib/*/site-packages"))


def origins(environment, **variables):
    return environment.output(environment.python, "-W", "error", "-c", ORIGINS, **variables).split()


def run_pytest(environment, text, **variables):
    (environment.directory / "test_application.py").write_text(text)
    return environment.run(environment.python, "-m", "pytest", "-W", "error", "test_application.py", **variables)


def copy_of_the_source(target, version=__version__):
    """Copy what the two builds read. The server's build would leave files in the checkout."""
    for name in ("client", "conf", "twisted", "znoded"):
        shutil.copytree(ROOT / name, target / name, ignore=shutil.ignore_patterns("__pycache__"))
    for name in ("LICENSE", "README.md", "pyproject.toml", "setup.cfg"):
        shutil.copy(ROOT / name, target)
    init = target / "znoded/__init__.py"
    init.write_text(init.read_text().replace(__version__, version))
    return target


@pytest.fixture(scope="module")
def alone(tmp_path_factory):
    return client_environment(tmp_path_factory.mktemp("alone"))


@pytest.fixture(scope="module")
def with_pytest(tmp_path_factory):
    return client_environment(tmp_path_factory.mktemp("pytest"), "pytest")


def test_it_brings_four_packages_and_no_server(alone):
    installed = {each["name"].replace("_", "-") for each in json.loads(alone.pip("list", "--format=json"))}
    assert installed == {"h11", "kazoo", "msgspec", "tomlkit", "znoded-client"}
    assert origins(alone) == [__version__, str(site_packages(alone) / "znoded-client")]
    assert not (alone.bin / "znoded").exists()
    assert "No module named 'znoded.server'" in alone.run(alone.python, "-c", "import znoded.server").stderr
    assert "znoded-client has no command" in alone.run(alone.python, "-m", "znoded").stderr


def test_the_examples_run_against_a_cluster_from_init_by_a_profile(alone, tmp_path):
    with trial_machine(tmp_path) as machine:
        machine.run("znoded init prod --hosts 127.0.0.1,127.0.0.2,127.0.0.3")
        machine.run("for n in 1 2 3; do start prod/member-$n; done; soon znoded status --profile prod/admin.toml")
        machine.run("mkdir app && cp prod/{app.toml,app.crt,app.key,ca.crt} app")
        printed = ""
        for pages in (
            ["develop/locks.md", "reference/guards.md"],
            ["reference/python.md"],
            ["develop/service-discovery.md"],
        ):
            # A password login is not for this cluster.
            program = "\n".join(block for page in pages for block in examples_of(page) if "user=" not in block)
            (tmp_path / "example.py").write_text(re.sub(r"127\.0\.0\.1:\d+", "app/app.toml", program))
            printed += machine.run(f"{alone.python} example.py")
    assert re.search(r"led in epoch \d+\n", printed)
    assert printed.endswith("10.0.0.7 8000 {'zone': 'a'}\n['10.0.0.8:8000']\n")


def test_the_examples_of_the_discovery_page_run(alone):
    with Server() as server:
        blocks = [
            block.replace("127.0.0.1:2181", server.hosts).replace("127.0.0.1:2380", server.api_hosts)
            for block in examples_of("develop/service-discovery.md")
        ]
        printed = [alone.output(alone.python, "-c", block) for block in blocks]
    assert "".join(printed) == "10.0.0.7 8000 {'zone': 'a'}\n['10.0.0.8:8000']\n"


def test_the_examples_of_the_testing_page_pass(with_pytest):
    user = "def test_shared(zookeeper_hosts):\n    assert zookeeper_hosts\n"
    blocks = *examples_of("develop/testing.md"), *examples_of("reference/testing.md")
    done = run_pytest(with_pytest, "\n".join(["import pytest", *blocks, user]))
    assert "3 passed" in done.stdout, done.stdout


def test_every_fault_works_on_the_server_from_the_path_and_the_client_on_the_applications_twisted(tmp_path):
    environment = client_environment(tmp_path, "--no-compile", "pytest", "Twisted")
    for name in ("testing/tour.py", "testing/clients.py", "support/waiting.py"):
        (target := tmp_path / "tests" / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / "tests" / name, target)
    assert environment.output(environment.python, "-c", TOUR) == "/kept\n"


def test_without_a_server_only_the_tests_with_a_fixture_fail(with_pytest):
    done = run_pytest(with_pytest, f"{ONE_SERVER}def test_plain():\n    assert True\n", PATH="/nowhere")
    assert "1 passed, 1 error" in done.stdout
    assert "pipx install" in done.stdout


def test_mypy_sees_its_types(tmp_path):
    environment = Environment(tmp_path, CLIENT, "mypy")
    program = "from znoded.client import Item\nfrom znoded.recipes import Lease\nreveal_type(Lease.release)"
    assert "znoded.recipes.lease.Lease" in environment.output(environment.bin / "mypy", "--strict", "-c", program)


def test_it_works_from_a_target_folder(tmp_path):
    environment, target = Environment(tmp_path, "pytest"), tmp_path / "target"
    environment.install(f"--target={target}", CLIENT)
    assert origins(environment, PYTHONPATH=str(target)) == [__version__, str(target / "znoded-client")]
    environment.offer_server()
    assert "1 passed" in run_pytest(environment, ONE_SERVER, PYTHONPATH=str(target)).stdout


def test_it_installs_from_git(tmp_path):
    source = copy_of_the_source(tmp_path / "source")
    for arguments in (["init"], ["add", "."], ["-c", "user.name=a", "-c", "user.email=a@a", "commit", "-m", "a"]):
        subprocess.run(["git", *arguments], cwd=source, check=True, capture_output=True)
    assert origins(Environment(tmp_path, f"git+{source.as_uri()}#subdirectory=client"))[0] == __version__


def test_a_build_leaves_nothing_in_the_source(tmp_path):
    source = copy_of_the_source(tmp_path / "source")
    before = set(source.rglob("*"))
    Environment(tmp_path, "--no-deps", source / "client")
    assert {path for path in source.rglob("*") if "__pycache__" not in path.parts} == before


def test_an_editable_install_is_refused(tmp_path):
    environment = Environment(tmp_path)
    done = environment.run(sys.executable, "-m", "pip", f"--python={environment.python}", "install", "-e", CLIENT)
    assert done.returncode != 0
    assert "cannot be editable" in done.stderr


@pytest.mark.parametrize("options", [[], ["--editable"]], ids=["wheel", "editable"])
def test_both_are_installed_and_removed_in_any_order_and_never_mix(tmp_path, options):
    source, newer = copy_of_the_source(tmp_path / "source"), copy_of_the_source(tmp_path / "newer", "99.0.0")
    environment = Environment(tmp_path, CLIENT, "pytest")
    server = [__version__, str(source if options else site_packages(environment))]

    environment.install(*options, source)
    assert origins(environment) == server
    assert environment.output(environment.python, "-m", "znoded", "--version") == f"znoded {__version__}\n"
    assert "1 passed" in run_pytest(environment, ONE_SERVER).stdout

    environment.pip("uninstall", "--yes", "znoded-client")
    assert origins(environment) == server

    environment.install(newer / "client")
    done = environment.run(environment.python, "-c", ORIGINS)
    assert done.stdout.split() == server
    assert re.search(rf"znoded-client 99\.0\.0 .* is not used, because znoded {__version__}", done.stderr)

    environment.pip("uninstall", "--yes", "znoded")
    assert origins(environment) == ["99.0.0", str(site_packages(environment) / "znoded-client")]
