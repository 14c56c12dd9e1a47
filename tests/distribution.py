"""Checks the wheels and the sdists in a directory, for `make dist`: their files, and that the installed wheels work."""

from __future__ import annotations

import re
import subprocess
import sys
import tarfile
import tempfile
import zipfile
from collections.abc import Collection, Iterator
from pathlib import Path

from client import contents
from tests.support.environments import Environment
from znoded import __version__

ROOT = Path(__file__).resolve().parent.parent
SDIST_NEEDS = (
    "LICENSE",
    "Makefile",
    "NEWS.md",
    "README.md",
    "SECURITY.md",
    "charts/znoded/Chart.yaml",
    "client/pyproject.toml",
    "constraints.txt",
    "docs/operate/upgrades.md",
    "java/pom.xml",
    "tests/conftest.py",
)
#: Starts the `znoded` on the PATH, and uses both libraries on it.
CLIENT_PROGRAM = """
import asyncio
from znoded.client.asyncio_io import asyncio_client
from znoded.recipes import Registration
from znoded.testing import Server

async def count(server):
    async with asyncio_client(server.api_hosts) as client, client.discover("/service") as service:
        return len(service.instances)

with Server() as server, Registration(server.hosts, "/service", "host", 1):
    print(asyncio.run(count(server)))
"""
#: What running znoded or its tools in a checkout leaves there.
_LEFTOVER = re.compile(r"(^|/)(\.venv[^/]*|__pycache__|node_modules|znoded-data|znoded-cluster|dropin\.cache)(/|$)")


def package_files() -> set[str]:
    """What the wheel has to hold."""
    paths = (path for folder in ("znoded", "twisted") for path in (ROOT / folder).rglob("*") if path.is_file())
    return {name for path in paths if not _LEFTOVER.search(name := str(path.relative_to(ROOT)))}


def problems(wheel: Collection[str], sdist: Collection[str], package: Collection[str]) -> Iterator[str]:
    """What is wrong with a wheel and an sdist that have these files."""
    metadata = (f"znoded-{__version__}.dist-info/", f"znoded-{__version__}.data/")
    yield from (f"the wheel lacks {name}" for name in sorted(package) if name not in wheel)
    yield from (f"the wheel has {name}" for name in wheel if name not in package and not name.startswith(metadata))
    yield from (f"the sdist lacks {name}" for name in (*sorted(package), *SDIST_NEEDS) if name not in sdist)
    yield from (f"the sdist has {name}" for name in sdist if _LEFTOVER.search(name))


def client_problems(wheel: Collection[str], package: Collection[str]) -> Iterator[str]:
    """What is wrong with a wheel of znoded-client that has these files. It was built from the sdist."""
    metadata = f"znoded_client-{__version__}.dist-info/"
    expected = {"znoded.py", "znoded-client.pth", f"{metadata}licenses/LICENSE"}
    expected |= {f"znoded-client/{name}" for name in package}
    yield from (f"the client's wheel lacks {name}" for name in sorted(expected) if name not in wheel)
    yield from (f"the client's wheel has {name}" for name in wheel if name not in expected and metadata not in name)


def try_out(wheel: Path, directory: Path) -> Path:
    """Install the wheel with nothing but its dependencies, and write and read a znode. Return its `znoded`."""
    installed = Environment(directory, "--no-compile", wheel)
    run, programs, environment = installed.output, installed.bin, installed.variables()
    assert run(programs / "znoded", "--version") == f"znoded {__version__}\n"
    assert "serve" in run(programs / "python", "-m", "znoded", "--help")
    assert "znoded-proxy" in run(programs / "twistd", "--help")
    assert "member-1" in run(programs / "znoded", "init", "cluster", "--hosts=127.0.0.1")  # it needs the files of conf/
    serve = [programs / "znoded", "serve", "--client=127.0.0.1:0", "--admin=127.0.0.1:0"]
    with subprocess.Popen(serve, cwd=directory, env=environment, stdout=subprocess.PIPE, text=True) as server:
        try:
            hosts = next((line.split()[-1] for line in server.stdout if "Clients connect to" in line), None)
            assert hosts, "the server did not start"
            run(programs / "znoded", "create", "/release", __version__, "--hosts", hosts, "--timeout=1m")
            assert run(programs / "znoded", "get", "/release", "--hosts", hosts, "--timeout=1m") == __version__
        finally:
            server.terminate()
            server.communicate()
    return programs / "znoded"


def try_out_client(wheel: Path, directory: Path, program: Path) -> None:
    """Install the client's wheel with nothing but its dependencies, and use it on a test server of `program`."""
    installed = Environment(directory, "--no-compile", wheel)
    installed.offer_server(program)
    assert installed.output(installed.python, "-c", CLIENT_PROGRAM) == "1\n"


def main(directory: Path) -> None:
    wheel, sdist = directory / f"znoded-{__version__}-py3-none-any.whl", directory / f"znoded-{__version__}.tar.gz"
    client_wheel = directory / f"znoded_client-{__version__}-py3-none-any.whl"
    with zipfile.ZipFile(wheel) as wheel_file, tarfile.open(sdist) as sdist_file:
        in_sdist = {name.partition("/")[2] for name in sdist_file.getnames()}
        found = list(problems(set(wheel_file.namelist()), in_sdist, package_files()))
    with zipfile.ZipFile(client_wheel) as wheel_file:
        found += client_problems(wheel_file.namelist(), contents.files())
    if found:
        sys.exit("\n".join(found))
    with tempfile.TemporaryDirectory() as scratch:
        program = try_out(wheel, Path(scratch, "server"))
        try_out_client(client_wheel, Path(scratch, "client"), program)
    print(f"znoded and znoded-client {__version__} are complete, and the installed wheels work.")
    if fragments := list((ROOT / "newsfragments").glob("*.md")):
        print(f"Not ready for a release: {len(fragments)} news fragments are not in NEWS.md yet.")


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
