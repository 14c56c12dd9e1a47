"""Checks the wheel and the sdist in a directory, for `make dist`: their files, and that the installed wheel serves."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tarfile
import tempfile
import zipfile
from collections.abc import Collection, Iterator
from pathlib import Path

from znoded import __version__

ROOT = Path(__file__).resolve().parent.parent
TIMEOUT_S = 300
SDIST_NEEDS = (
    "LICENSE",
    "Makefile",
    "NEWS.md",
    "README.md",
    "SECURITY.md",
    "charts/znoded/Chart.yaml",
    "constraints.txt",
    "docs/operate/upgrades.md",
    "java/pom.xml",
    "tests/conftest.py",
)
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


def try_out(wheel: Path, directory: Path) -> None:
    """Install the wheel with nothing but its dependencies, and write and read a znode."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "ZNODED_"))}

    def run(*command: object) -> str:
        arguments = list(map(str, command))
        return subprocess.check_output(arguments, cwd=directory, env=environment, text=True, timeout=TIMEOUT_S)

    programs = directory / "venv" / "bin"
    run(sys.executable, "-m", "venv", programs.parent)
    run(programs / "pip", "install", "--quiet", "--constraint", ROOT / "constraints.txt", wheel)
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


def main(directory: Path) -> None:
    wheel, sdist = directory / f"znoded-{__version__}-py3-none-any.whl", directory / f"znoded-{__version__}.tar.gz"
    with zipfile.ZipFile(wheel) as wheel_file, tarfile.open(sdist) as sdist_file:
        in_sdist = {name.partition("/")[2] for name in sdist_file.getnames()}
        if found := list(problems(set(wheel_file.namelist()), in_sdist, package_files())):
            sys.exit("\n".join(found))
    with tempfile.TemporaryDirectory() as scratch:
        try_out(wheel, Path(scratch))
    print(f"{wheel.name} and {sdist.name} are complete, and the installed wheel serves.")
    if fragments := list((ROOT / "newsfragments").glob("*.md")):
        print(f"Not ready for a release: {len(fragments)} news fragments are not in NEWS.md yet.")


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
