"""Records which znodes a CLI command changes. Its undo command gets that record as `--only`, and touches no others."""

from __future__ import annotations

import base64
import json
import sys
import tempfile
import zlib
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cache
from hashlib import sha256
from pathlib import Path
from typing import Any

import click

from znoded.cli.connection.zk_client import Connection
from znoded.cli.output import printable
from znoded.cli.subtree.access_rights import Rights
from znoded.cli.subtree.acl_comparison import without_hashes
from znoded.cli.subtree.plan import Difference
from znoded.cli.subtree.refusal import Refusal
from znoded.common.acls import intersection
from znoded.common.platforms import IS_POSIX

#: The version of the encoding, which is compressed JSON in base64.
PREFIX = "1."
#: A longer footprint goes into a file, since terminals cut a line at 4,096 characters, and cmd.exe at 8,191.
MAX_TERMINAL_CHARACTERS = 3000
#: The same for a log, which may outlive a job's temporary files. journald cuts a line at 48 KiB.
MAX_LOG_CHARACTERS = 40_000
MAX_DECODED_BYTES = 1 << 30


@dataclass(frozen=True)
class Footprint:
    """The paths that one CLI command changes, with checksums of their new values and ACLs, for undoing it later."""

    cluster_id: str = ""
    chroot: str = ""
    #: The last revision before the command.
    revision: int = 0
    created: Sequence[str] = ()
    deleted: Sequence[str] = ()
    #: Whether the command deletes its whole subtree, which `deleted` then does not list.
    deletes_all: bool = False
    #: By created or changed path: the checksum of the new value, and the checksums of the final and temporary ACLs.
    values: Mapping[str, str] = field(default_factory=dict)
    acls: Mapping[str, Sequence[str]] = field(default_factory=dict)
    #: The existing znodes whose ACL changes.
    changed_acls: Sequence[str] = ()
    #: The source and target paths, if the command is a move.
    moved: Sequence[str] = ()
    #: Path -> ctime of a znode that the command does not delete. Identifies a cluster that has no id.
    landmarks: Mapping[str, int] = field(default_factory=dict)
    #: The servers' client addresses. They identify a cluster that has neither an id nor a landmark.
    hosts: Sequence[str] = ()

    @classmethod
    def of(cls, difference: Difference, rights: Rights, connection: Connection, revision: int) -> Footprint:
        """Record the paths that `difference` will change, with checksums. `revision` is the last before the change."""
        then, now, own = difference.then, difference.now, rights.own_entries()
        checksum = cache(acl_checksum)  # most znodes share their ACL
        acls = {path: [then[path].acl] for path in (*difference.created, *difference.values, *difference.acls)}
        for path in difference.created:
            acls[path].append([*then[path].acl, *own])
        for path in difference.acls:
            acls[path].append([*intersection(now[path].acl, then[path].acl), *own])
        return cls(
            connection.cluster.cluster_id,
            connection.chroot,
            revision,
            created=difference.created,
            deleted=difference.deleted,
            values={path: value_checksum(then[path].value) for path in acls},
            acls={path: [checksum(tuple(acl)) for acl in each] for path, each in acls.items()},
            changed_acls=difference.acls,
        )

    @property
    def paths(self) -> set[str]:
        """All paths that the CLI command creates, changes or deletes."""
        return {*self.deleted, *self.values}

    @property
    def paths_to_read(self) -> set[str]:
        """The paths whose current state is needed to undo these changes. Their ancestors are not included."""
        return {*self.paths, *self.landmarks, *(map(self.moved_to, self.deleted) if self.moved else ())}

    def moved_to(self, path: str) -> str:
        """Return the path to which the recorded `znoded mv` moved `path`."""
        source, target = self.moved
        return target + path.removeprefix(source)

    def require_same_tree(self, connection: Connection) -> None:
        """Raise Refusal unless the connection has the same cluster and chroot as the command that is being undone."""
        advice = "give --hosts as it had them; without --only, the old znodes are written in any case"
        if self.cluster_id not in ("", connection.cluster.cluster_id):
            raise Refusal(f"that command ran on another cluster, {self.cluster_id}", advice)
        if self.hosts and set(self.hosts).isdisjoint(map(str, connection.addresses)):
            raise Refusal(f"that command ran at {','.join(self.hosts)}", advice)
        if self.chroot != connection.chroot:
            raise Refusal(f"that command ran in the chroot {self.chroot or '/'}", advice)

    def limited_to(self, paths: Collection[str]) -> Footprint:
        """Return a copy that lists only the changes at `paths`."""
        return replace(
            self,
            created=[path for path in self.created if path in paths],
            deleted=sorted(paths) if self.deletes_all else [path for path in self.deleted if path in paths],
            deletes_all=False,
            values={path: each for path, each in self.values.items() if path in paths},
            acls={path: each for path, each in self.acls.items() if path in paths},
            changed_acls=[path for path in self.changed_acls if path in paths],
        )


def value_checksum(value: bytes | None) -> str:
    """Return a short hash of a value. Null differs from an empty value."""
    return "null" if value is None else sha256(value).hexdigest()[:8]


def acl_checksum(acl: Sequence[Any]) -> str:
    """Return a short hash of an ACL. It leaves out password hashes, which not every reader is shown."""
    return value_checksum(json.dumps(sorted(without_hashes(acl))).encode())


def only_arguments(footprint: Footprint, *, is_secret: bool = False) -> list[str]:
    """Return the `--only` option that limits an undo command to the znodes in `footprint`.

    Its value is the encoded footprint or, if that is long or secret, the name of a private file with it if possible.
    """
    fields = {name: value for name, value in vars(footprint).items() if value}
    text = PREFIX + base64.urlsafe_b64encode(zlib.compress(json.dumps(fields, separators=(",", ":")).encode())).decode()
    is_logged = IS_POSIX and not (sys.stderr and sys.stderr.isatty())
    if is_secret or len(text) > (MAX_LOG_CHARACTERS if is_logged else MAX_TERMINAL_CHARACTERS):
        with suppress(OSError), tempfile.NamedTemporaryFile("w", prefix="znoded-undo-", delete=False) as file:
            file.write(text)
            return ["--only", file.name]
    return ["--only", text]


def parse_footprint(text: str) -> Footprint:
    """Decode the `--only` value of an undo command, or the file that the value names. Raises BadParameter."""
    advice = "without --only, the command also takes back what others have written"
    try:
        if not text.startswith(PREFIX):
            with Path(text).open() as file:
                text = PREFIX + file.read() if file.read(len(PREFIX)) == PREFIX else ""
        packed = base64.urlsafe_b64decode(text.removeprefix(PREFIX))
        return Footprint(**json.loads(zlib.decompressobj().decompress(packed, MAX_DECODED_BYTES)))
    except OSError as error:
        raise click.BadParameter(printable(f"cannot read {text}: {error.strerror}; {advice}")) from error
    except (ValueError, TypeError, zlib.error) as error:
        raise click.BadParameter(f"it is cut off, or not from an undo command; {advice}") from error


only_option = click.option(
    "--only",
    metavar="CHANGES",
    type=parse_footprint,
    help="Take back only one command's changes. That command prints this value.",
)
