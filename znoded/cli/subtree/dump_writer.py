"""Writes znodes in the format of `znoded dump`."""

from __future__ import annotations

import json
import os
import tempfile
from collections.abc import Iterable
from typing import TextIO

from znoded.cli.output import value_fields
from znoded.cli.subtree.acl_text import entry_text
from znoded.cli.subtree.dump_format import DENIED_VALUE, FORMAT, MAX_SEQUENCE, VERSION
from znoded.cli.subtree.tree_reader import Znode
from znoded.tree.znode import created_count


def write_dump(file: TextIO, root: str, znodes: Iterable[tuple[Znode, bool]], *, is_partial: bool = False) -> None:
    """Write a dump from (znode, whether to include its ACL) pairs. Writes nothing if `znodes` raises at once."""
    partial = '"partial": true, ' if is_partial else ""
    head = f'{{"format": "{FORMAT}", "version": {VERSION}, "root": {json.dumps(root)}, {partial}"znodes": ['
    for znode, with_acl in znodes:
        file.write(f"{head or ','}\n  {json.dumps(_fields(znode, with_acl))}")
        head = ""
    file.write(head + "\n]}\n")


def temporary_dump(purpose: str, root: str, znodes: Iterable[tuple[Znode, bool]]) -> str:
    """Dump (znode, whether to include its ACL) pairs to a private temporary file; return its name. Raises OSError."""
    descriptor, name = tempfile.mkstemp(prefix=f"znoded-{purpose}-", suffix=".json")
    try:
        with open(descriptor, "w") as file:
            write_dump(file, root, znodes, is_partial=True)
    except OSError as error:
        os.unlink(name)
        raise OSError(error.errno, error.strerror, name) from error
    return name


def _fields(znode: Znode, with_acl: bool) -> dict[str, object]:
    if (stat := znode.stat) is None:
        return {"path": znode.path, **value_fields(DENIED_VALUE), "ephemeral": True, "next_sequence": MAX_SEQUENCE}
    fields: dict[str, object] = {"path": znode.path, **value_fields(znode.value)}
    if with_acl:
        fields["acl"] = [entry_text(entry) for entry in znode.acl]
    if stat.ephemeral_owner:
        fields["ephemeral"] = True
    if created_count(stat):
        fields["next_sequence"] = created_count(stat)
    return fields
