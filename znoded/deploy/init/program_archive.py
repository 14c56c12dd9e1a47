"""Packs the znoded checkout or wheels given to `znoded init --program` into the archive that servers install from."""

from __future__ import annotations

import io
import re
import tarfile
import zipfile
from pathlib import Path

import click

from znoded.cli.output import warn
from znoded.deploy.installer.facts import is_too_old

#: The files of a checkout that pip needs. Only these are packed, since a checkout may also hold data and keys.
_SOURCES = ("LICENSE", "README.md", "constraints.txt", "pyproject.toml", "setup.cfg", "conf/*.*", "conf/cell/*.toml")
_PACKAGES = ("twisted/plugins/*.py", "znoded/**/*.py", "znoded/py.typed", "znoded/api/*.json", "znoded/**/files/*")
_WHEEL_NAME = re.compile(r"\w[\w.]*(-[\w.+!]+){4,5}\.whl", re.ASCII)


def packed_program(program: Path) -> bytes:
    """Pack a checkout, wheel or folder of wheels as a reproducible tar, so that unchanged files cause no restart."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for name, path in _files_of(program).items():
            header, content = tarfile.TarInfo(name), path.read_bytes()
            header.size = len(content)
            archive.addfile(header, io.BytesIO(content))
    return packed.getvalue()


def _files_of(program: Path) -> dict[str, Path]:
    """Return the files to pack, by their names in the archive."""
    if all((program / name).exists() for name in ("znoded/__init__.py", "setup.cfg", "constraints.txt")):
        if found := re.search(r'__version__ = "(.*)"', (program / "znoded/__init__.py").read_text(encoding="utf-8")):
            _check_release(program, found[1])
        paths = sorted(each for pattern in _SOURCES + _PACKAGES for each in program.glob(pattern) if each.is_file())
        return {path.relative_to(program).as_posix(): path for path in paths}
    if program.is_file() and program.suffix == ".whl":
        _check_wheels(program, [program])
        return {program.name: program}
    if wheels := sorted(set(program.glob("[!.]*.whl")) - set(program.glob("znoded_client-*"))):  # as in dist/
        _check_wheels(program, wheels)
        if len(wheels) == 1:
            warn(f"warning: {program} has no dependencies; for servers to download them, give --program {wheels[0]}")
        return {f"wheels/{path.name}": path for path in wheels}
    raise _bad_program(f"{program} is not a checkout of znoded, a wheel, or a folder of wheels")


def _check_wheels(program: Path, wheels: list[Path]) -> None:
    for path in wheels:
        if not _WHEEL_NAME.fullmatch(path.name):
            raise _bad_program(f"pip needs the original name of {path}, such as NAME-VERSION-py3-none-any.whl")
        if not zipfile.is_zipfile(path):
            raise _bad_program(f"{path} is unreadable, cut short or not a wheel")
    own = [path.name for path in wheels if path.name.startswith("znoded-")]
    if len(own) != 1:
        raise _bad_program(f"exactly one wheel of znoded is needed, and {program} has {', '.join(own) or 'none'}")
    _check_release(program, own[0].split("-")[1])


def _check_release(program: Path, release: str) -> None:
    if is_too_old(release):
        raise _bad_program(f"{program} is znoded {release}; roll back to 0.10.0, and go on with that release's command")


def _bad_program(message: str) -> click.BadParameter:
    return click.BadParameter(message, param_hint="--program")
