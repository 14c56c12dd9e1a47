"""Reads and edits a directory of `znoded init`, which is the working directory unless it is given."""

from pathlib import Path

from znoded.command import main
from znoded.config import load_toml


def contents(directory):
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def peers(bundle):
    return {number: each.peer[:-5] for number, each in load_toml(f"{bundle}/znoded.toml").cluster.members.items()}


def run(command):
    return main(command.split())


def update():
    return run("init . --update")


def edit(name, old, new):
    text = Path(name).read_text()
    assert old in text
    Path(name).write_text(text.replace(old, new, 1))


def add(table, lines):
    edit("cluster.toml", f"[{table}]\n", f"[{table}]\n{lines}\n")
