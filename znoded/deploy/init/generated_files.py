"""Writes the generated files of `znoded init`, and detects hand edits by the checksums in generated.json."""

from __future__ import annotations

import difflib
import hashlib
import json
import re
import tomllib
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

import click

from znoded.cli.output import warn
from znoded.common.addresses import host_of
from znoded.common.input_files import read_text
from znoded.deploy.init.bundles import CONFIG_FILE
from znoded.deploy.init.pki import PUBLIC, write_file

RECORD = "generated.json"
_SERVER_LIST = re.compile(r'(?:(?<=^hosts = )|(?<=^api = )|(?<=- targets: ))(?:".*?"|\[.*?\])', re.MULTILINE)
_API_LINE = re.compile("^api = .*", re.MULTILINE)


def checksum(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def _text(path: Path) -> str:
    return read_text(str(path)) if path.exists() else ""


class GeneratedFiles:
    """Buffers changes to a directory's generated files until `write`. `changes` maps relative paths to new text."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.changes: dict[str, str] = {}
        self._record: dict[str, str] = {}
        with suppress(ValueError, TypeError):  # without a record, each file that differs counts as edited
            self._record = dict(json.loads(_text(directory / RECORD)))

    @property
    def names(self) -> set[str]:
        """The paths of all files that were generated earlier or are about to be written."""
        return {*self._record, *self.changes}

    def for_copy(self, directory: Path) -> GeneratedFiles:
        """Return a copy of this object that writes the same files into `directory` instead."""
        files = GeneratedFiles(directory)
        files.changes, files._record = dict(self.changes), self._record
        return files

    def text(self, name: str) -> str:
        """Return a file's pending text, or else its text on disk, or "" if the file does not exist."""
        return self.changes.get(name) or _text(self._directory / name)

    def last_generated(self, name: str) -> str:
        """Return a file's text as it was last generated, or "" if neither the file nor NAME.new still has that text."""
        texts = self.text(name), self.text(f"{name}.new")
        return next((each for each in texts if checksum(each) == self._record.get(name)), "")

    def is_edited(self, name: str) -> bool:
        """Return whether a file was hand-edited since it was generated, or since `cluster.toml` was derived from it."""
        text = self.text(name)
        return checksum(text) != self._record.get(name) and text not in ("", self.text(f"{name}.adopted"))

    def update(self, name: str, new: str, hosts: Collection[str] = ()) -> None:
        """Stage a file's newly generated text. Raises ClickException if a hand edit conflicts with that text.

        `hosts` holds the hosts of all past and present servers, to recognize generated server lists in an edited file.
        """
        old, path = self.text(name), self._directory / name
        has_changed = self._record.get(name) != checksum(new)
        if old == new or not self.is_edited(name):
            self.changes[name] = new
        elif path.name == CONFIG_FILE:
            if not _is_same_toml(old, new):
                raise self._conflict(name, new, "cluster.toml")
            if has_changed:
                self.changes |= {f"{name}.edited": old, name: new}
        elif path.suffix == ".crt":
            if name not in self._record and set(old.split()) <= set(new.split()):
                self.changes[name] = new
            elif has_changed and (name in self._record or not set(new.split()) <= set(old.split())):
                raise self._conflict(name, new, "the directory's ca.crt")
        elif has_changed and (merged := _with_servers(old, new, hosts)):
            self.changes |= {f"{name}.edited": old, name: merged} if merged != old else {}
        elif has_changed:
            self.changes[f"{name}.new"] = new
        if self.text(f"{name}.new"):
            warn(f"warning: {path} keeps its hand edits; merge {path.name}.new into it, and delete that")
        self._record[name] = checksum(new)

    def _conflict(self, name: str, new: str, place: str) -> click.ClickException:
        click.echo(self.difference(name, new), err=True, nl=False)
        advice = f"Put the edit above into {place}, or else drop it; then delete that file. Nothing was changed"
        return click.ClickException(f"{self._directory / name} was edited by hand. {advice}")

    def difference(self, name: str, new: str) -> str:
        """Return a unified diff from the file on disk to `new`."""
        old = _text(self._directory / name)
        lines = difflib.unified_diff(old.splitlines(), new.splitlines(), name, f"{name} (generated)", lineterm="")
        return "".join(f"{line}\n" for line in lines)

    def write(self) -> list[str]:
        """Write the pending files that differ from those on disk, and return their names."""
        changes = self.changes | {RECORD: json.dumps(self._record, indent=2, sort_keys=True) + "\n"}
        names = [name for name, text in changes.items() if self.write_now(name, text)]
        return [name for name in names if name != RECORD]

    def write_now(self, name: str, text: str) -> bool:
        """Write one file unless it already has this text. Return whether it was written."""
        if text == _text(self._directory / name):
            return False
        path = (self._directory / name).resolve()
        mode = path.stat().st_mode & 0o777 if path.exists() else 0o755 if name.endswith(".sh") else PUBLIC
        write_file(path, text.encode(), mode)
        return True


def _is_same_toml(old: str, new: str) -> bool:
    with suppress(ValueError):
        return tomllib.loads(old) == tomllib.loads(new)
    return False


def _with_servers(old: str, new: str, hosts: Collection[str]) -> str:
    """Return `old`, a hand-edited connection profile or Prometheus job, with the server address lists of `new`.

    Return "" if the old lists look edited too: they have a host outside `hosts`, or a port that `new` does not use.
    """
    if not _API_LINE.search(old):
        new = _API_LINE.sub("", new)
    old_lists, new_lists = _SERVER_LIST.findall(old), _SERVER_LIST.findall(new)
    addresses, new_addresses = (
        re.findall(r"[^\"', ]{2,}", " ".join(each[1:-1] for each in lists)) for lists in (old_lists, new_lists)
    )
    ports = {each.rpartition(":")[2] for each in new_addresses}
    is_ours = all(host_of(each) in hosts and each.rpartition(":")[2] in ports for each in addresses)
    fits = is_ours and 0 < len(old_lists) == len(new_lists)
    return _SERVER_LIST.sub(lambda _: new_lists.pop(0), old) if fits else ""
