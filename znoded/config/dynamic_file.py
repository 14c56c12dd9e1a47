"""Writes a changed membership back into ZooKeeper's configuration files, where probes and the next start read it.

As in ZooKeeper, the lines go to `zoo.cfg.dynamic.VERSION`, and `dynamicConfigFile` in zoo.cfg is set to that file.
"""

from __future__ import annotations

import errno
import os
import re
import stat

import javaproperties

from znoded.common.atomic_file import atomic_file
from znoded.common.input_files import MAX_TEXT_BYTES, read_bytes, read_text

#: Keys of zoo.cfg that the dynamic file replaces.
_MEMBERSHIP_KEY = re.compile(r"(zookeeper\.)?((server|group|weight)\..*|dynamicConfigFile|peerType)")
_CLIENT_PORT_KEY = re.compile(r"(zookeeper\.)?clientPort(Address)?")
_SERVER_KEY = re.compile(r"server\.([0-9]{1,3})")
_VERSIONED_NAME = re.compile(r".*\.dynamic\.[0-9a-f]+")


class DynamicFile:
    """Reads and rewrites the `server.N` lines in ZooKeeper's configuration files.

    `zoo_cfg` is the static file, or None if it must not be changed. `dynamic` is its `dynamicConfigFile`, if any.
    """

    def __init__(self, zoo_cfg: str | None, dynamic: str | None) -> None:
        self._zoo_cfg = zoo_cfg
        self._named = dynamic
        self.path = dynamic or zoo_cfg or ""

    def server_lines(self) -> dict[int, str]:
        """Return the value of each `server.N` line by N, without its TLS port. Raises OSError or ValueError."""
        return {number: ";".join(parts[:2]).rstrip("; ") for number, parts in self._parts().items()}

    def _parts(self) -> dict[int, list[str]]:
        keys = javaproperties.loads(read_text(self.path, strict=False))
        return {int(match[1]): text.split(";") for key, text in keys.items() if (match := _SERVER_KEY.fullmatch(key))}

    def _with_tls_ports(self, lines: str) -> str:
        """Append to each server line its TLS port from the current file. The membership does not store TLS ports."""
        ports = {f"server.{number}": "".join(parts[2:3]).strip() for number, parts in self._parts().items()}
        text = ""
        for line in lines.splitlines():
            port = ports.get(line.partition("=")[0])
            text += f"{line}{';' if ';' in line else ';;'}{port}\n" if port else f"{line}\n"
        return text

    def write(self, lines: str, version: int, drop_client_port: bool) -> None:
        """Save the server lines of membership `version`. Raises OSError or ValueError if `self.path` was not updated.

        The lines go to a new zoo.cfg.dynamic.VERSION, or into the current dynamic file if zoo.cfg is read-only. A
        configured `dynamicConfigFile` without a version suffix gets them too, because container start scripts
        regenerate zoo.cfg with that name. `drop_client_port` removes `clientPort` from zoo.cfg, so that the member's
        own server line sets the port.
        """
        lines = self._with_tls_ports(lines)
        if self._zoo_cfg is not None:
            try:
                self.path = self._switch(self._zoo_cfg, lines, version, drop_client_port)
            except (OSError, ValueError):
                if self.path == self._zoo_cfg:
                    raise
                _replace(self.path, lines.encode(), like=self.path)
        if self._named is not None and (self._zoo_cfg is None or not _VERSIONED_NAME.fullmatch(self._named)):
            _replace(self._named, lines.encode(), like=self._named)

    def _switch(self, zoo_cfg: str, lines: str, version: int, drop_client_port: bool) -> str:
        """Write `lines` to a new versioned dynamic file, point zoo.cfg at that file, and return its path."""
        _check_writable(zoo_cfg)
        before = read_text(zoo_cfg, strict=False)
        path = f"{zoo_cfg}.dynamic.{version:x}"
        kept = "".join(
            entry.source
            for entry in javaproperties.parse(before)
            if not isinstance(entry, javaproperties.KeyValue)
            or not (
                _MEMBERSHIP_KEY.fullmatch(entry.key) or (drop_client_port and _CLIENT_PORT_KEY.fullmatch(entry.key))
            )
        )
        if self.path == zoo_cfg:
            _replace(f"{zoo_cfg}.bak", read_bytes(zoo_cfg, MAX_TEXT_BYTES), like=zoo_cfg)
        _replace(path, lines.encode(), like=zoo_cfg)
        if not kept.endswith("\n") or kept.rstrip().endswith("\\"):
            kept += "\n\n"  # a backslash joins the next line
        pointer = javaproperties.join_key_value("dynamicConfigFile", path)
        _replace(zoo_cfg, f"{kept}{pointer}\n".encode(errors="surrogateescape"), like=zoo_cfg)
        return path


def _check_writable(path: str) -> None:
    """Raise PermissionError if the file is read-only. An atomic rename would replace it regardless."""
    if os.path.exists(path) and not (os.access(path, os.W_OK) and os.stat(path).st_mode & stat.S_IWUSR):
        raise PermissionError(errno.EACCES, "the file is read-only", path)


def _replace(path: str, content: bytes, like: str) -> None:
    """Replace a file atomically. It gets the permissions of the file `like`."""
    path = os.path.realpath(path)
    _check_writable(path)
    with atomic_file(path) as file:
        os.fchmod(file.fileno(), stat.S_IMODE(os.stat(like).st_mode))
        file.write(content)
