"""Builds and installs znoded itself, from a source archive, a wheel or a folder of wheels."""

from __future__ import annotations

import os
import shutil
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from znoded.deploy.installer.facts import InstallError, Program
from znoded.deploy.installer.system import CONFIG_FILE, Paths, attempt, checksum, read, run, succeeds

_RECORD = "source.sha256"
_QUIET = ("--quiet", "--disable-pip-version-check")
#: The system interpreter, outside the virtual environment, which may be about to be rebuilt.
_PYTHON = os.path.realpath(sys.executable)


def read_program(paths: Paths, source: Path | None, wheels: Path) -> Program:
    check = attempt(paths.program, "check-config", "--file-only", paths.bundle / CONFIG_FILE)
    return Program(
        works=check.returncode == 0 or succeeds(paths.program, "check-config", "--help"),
        installed=read(paths.venv / _RECORD).decode(errors="replace").partition(" ")[0],
        wanted=_checksum_of(source) if source else "",
        is_built=wheels.exists(),
        config_error=(check.stderr.strip() or "znoded check-config failed") if check.returncode else "",
        config_warnings=() if check.returncode else tuple(check.stderr.splitlines()),
        release=attempt(paths.program, "--version").stdout.strip().removeprefix("znoded "),
    )


def _checksum_of(source: Path) -> str:
    content = b"".join(map(read, sorted(source.glob("*.whl")) if source.is_dir() else [source]))
    if not content:
        raise InstallError(f"{source} is neither a znoded.tar, a wheel nor a folder of wheels.")
    return checksum(content)


def build(paths: Paths, source: Path, wheels: Path) -> None:
    """Build wheels of znoded and its dependencies into the new folder `wheels`. The server may keep running."""
    _make_venv(paths.venv)
    with TemporaryDirectory(dir=wheels.parent) as folder:
        scratch = Path(folder)
        pip_wheel = [str(paths.venv / "bin/pip"), *_QUIET, "wheel", f"--wheel-dir={scratch}/built"]
        (scratch / "built").mkdir()
        source = _unpack(source, scratch / "source")
        if (source / "constraints.txt").exists():
            run(*pip_wheel, "--constraint", source / "constraints.txt", f"{source}[backup]")
        elif source.is_file():
            run(*pip_wheel, f"{source}[backup]")
        elif len(own := list(source.glob("znoded-*.whl"))) != 1:
            raise InstallError(f"The program has {len(own)} wheels of znoded, and must have one.")
        elif not succeeds(*pip_wheel, "--no-index", "--find-links", source, f"{own[0]}[backup]"):
            run(*pip_wheel, "--no-index", "--find-links", source, own[0])
            print("warning: the wheels lack the extra `backup`, for S3 and encryption", file=sys.stderr)
        _try_wheels(paths, scratch / "built")
        (scratch / "built").rename(wheels)


def _try_wheels(paths: Paths, wheels: Path) -> None:
    """Try out the wheels before the server is stopped. Raises InstallError unless that znoded accepts the settings."""
    trial = paths.venv / "trial"  # a temporary directory may be mounted noexec
    install = [*_QUIET, "install", "--no-index", "--no-deps", "--no-compile", "--upgrade", f"--target={trial}"]
    program = ["env", f"PYTHONPATH={trial}", f"{paths.venv}/bin/python", "-Bm", "znoded"]
    try:
        run(paths.venv / "bin/pip", *install, *wheels.glob("*.whl"))
        check = attempt(*program, "check-config", "--file-only", paths.bundle / CONFIG_FILE)
    finally:
        shutil.rmtree(trial, ignore_errors=True)
    if check.returncode:
        raise InstallError(f"{check.stderr}The new program does not work with this bundle, and is not installed.")


def _unpack(source: Path, target: Path) -> Path:
    """Unpack `source` into `target` if it is a tar file. Return the path of the checkout, wheel or wheel folder."""
    if source.is_dir() or source.suffix == ".whl":
        return source
    target.mkdir()
    run("tar", "-xmof", source, "-C", target)
    return next(iter([*target.glob("wheels"), *target.glob("*.whl")]), target)


def install_program(paths: Paths, wheels: Path, source_checksum: str) -> None:
    """Install znoded from `wheels` while the server is stopped.

    `source_checksum` is recorded last, so that the next run installs again if this one is interrupted.
    """
    pip, record = paths.venv / "bin/pip", paths.venv / _RECORD
    is_broken = not succeeds(paths.program, "check-config", "--help")
    record.unlink(missing_ok=True)
    if paths.program.exists() and not is_broken:
        run(pip, *_QUIET, "uninstall", "--yes", "znoded")  # pip would skip a new build with the same version
    options = ["--no-index", "--no-deps", *["--force-reinstall"] * is_broken]
    run(pip, *_QUIET, "install", *options, *sorted(wheels.glob("*.whl")))
    run("sync", "--file-system", paths.venv)
    record.write_text(f"{source_checksum}  -\n")


def _make_venv(venv: Path) -> None:
    """Create the virtual environment, or repair it if a system Python upgrade broke its interpreter or pip."""
    if not all(succeeds(venv / "bin" / name, "--version") for name in ("python", "pip")):
        run("rm", "-rf", *venv.glob("bin/python*"), *venv.glob("lib/*/site-packages/pip-*.dist-info"))
        run(_PYTHON, "-m", "venv", venv)
