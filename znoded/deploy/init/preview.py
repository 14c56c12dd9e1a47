"""Tries `znoded init --update` on a copy of a cluster's directory, so that a roll-out can plan before any change."""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import click

from znoded.cli.output import warn
from znoded.deploy.init import cluster_directory
from znoded.deploy.init.cluster_directory import PROGRAM, Update
from znoded.deploy.init.generated_files import RECORD
from znoded.deploy.init.pki import CA, DEFAULT_DAYS, LEGACY_MARK, METRICS_CA, Pki
from znoded.deploy.installer.facts import DEPLOYED

_SUFFIXES = (".crt", ".crl", ".previous", ".toml")


@contextmanager
def preview(directory: Path) -> Iterator[Path | None]:
    """Run `znoded init --update` on a temporary copy of `directory`. Yield the copy, or None if nothing changed.

    The changed files are listed on standard error. Never install the copy: the real update generates different keys.
    """
    planned = cluster_directory.plan_update(directory)
    Pki(directory).check_can_sign(planned.new)
    with tempfile.TemporaryDirectory(prefix="znoded-preview-") as temporary:
        copy = Path(temporary)
        for path in _needed_files(directory, planned):
            if os.access(path, os.R_OK) and path.is_file():
                target = copy / path.relative_to(directory)
                target.parent.mkdir(exist_ok=True)
                shutil.copy(path, target)
        before = _contents(copy)
        try:
            cluster_directory.make_keys(copy, planned.new, DEFAULT_DAYS)
        except click.ClickException as error:
            raise click.ClickException(error.message.replace(temporary, str(directory))) from error
        cluster_directory.write(copy, planned.cluster, planned.cluster.servers, planned.files.for_copy(copy), None)
        changed = sorted(name for name, _ in _contents(copy).items() - before.items())
        for name in changed:
            warn(f"would write {name}")
        cluster_directory.warn_of_keys(directory, planned)
        yield copy if changed else None


def _needed_files(directory: Path, planned: Update) -> set[Path]:
    """Return the files to copy for a dry run of `init --update`; the CAs' keys only if a certificate must be issued."""
    pki = Pki(directory)
    holders = [*planned.wanted, *((CA, METRICS_CA) if planned.new else ())]
    return {
        *(directory / name for name in (PROGRAM, DEPLOYED, RECORD, LEGACY_MARK, *planned.files.names)),
        *(path for path in directory.iterdir() if path.suffix in _SUFFIXES),
        *(pki.path(name, suffix) for name in holders for suffix in ("crt", "key", "p12", "password")),
        *(path for bundle in pki.bundles for path in bundle.iterdir()),
    }


def _contents(directory: Path) -> dict[Path, bytes]:
    return {path.relative_to(directory): path.read_bytes() for path in directory.rglob("*") if path.is_file()}
