"""Reads a container's environment variables, allowing for how Compose files and Kubernetes write them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from znoded.common.input_files import read_text
from znoded.config.values import shown
from znoded.config.zoo_cfg.translation import is_on
from znoded.deploy.container import ContainerError

#: Matches the variables that Kubernetes injects for a Service, other than those with `tcp://` values.
_SERVICE_LINK = re.compile(r".*_(SERVICE_(HOST|PORT).*|PORT_[0-9]+_TCP.*)")
_PROTECTION = re.compile(
    r"SSL|TLS|AUTH|SASL|JAAS|KERBEROS|KRB5|SECUR|CERT|(KEY|TRUST)_?STORE|(WHITE|ALLOW)_?LIST|DIGEST|AUDIT|HTTPS|"
    r"(PORT|SERVER)_?ADDRESS|HTTP_?HOST|LISTEN(?!_?(ON_)?ALL)|BIND|_ACLS?(_|$)",
    re.IGNORECASE,
)


class Line(NamedTuple):
    """A zoo.cfg key and its value, with the environment variable that they came from."""

    variable: str
    key: str
    value: str

    @property
    def text(self) -> str:
        """The line as `key=value`. A trailing backslash is escaped, or it would continue onto the next line."""
        is_continued = (len(self.value) - len(self.value.rstrip("\\"))) % 2
        return f"{self.key}={self.value}" + "\\" * is_continued


class Environment:
    """A container's environment variables, with a record of which have been read.

    An empty variable counts as unset. `NAME_FILE` names a file with the value of `NAME`, as in Bitnami's image.
    """

    def __init__(self, variables: Mapping[str, str]) -> None:
        self._values = {
            name: value.strip()
            for name, value in sorted(variables.items())
            if not _SERVICE_LINK.fullmatch(name) and not value.startswith("tcp://")
        }
        self._accessed: set[str] = set()

    def secret(self, name: str) -> str:
        """Return a variable, or the file that NAME_FILE names, verbatim but on one line. Raises ContainerError."""
        self._accessed |= {name, f"{name}_FILE"}
        if path := self._values.pop(f"{name}_FILE", ""):
            try:
                self._values[name] = read_text(_unquoted(path)).strip()
            except OSError as error:
                self._values[f"{name}_FILE"] = path
                raise ContainerError(f"{name}_FILE: {path} cannot be read: {error.strerror}") from error
        return " ".join(self._values.get(name, "").splitlines())

    def get(self, name: str) -> str:
        """Return a variable's value, without the quotes that `- NAME="value"` in a Compose file leaves around it."""
        return _unquoted(" ".join(self.secret(name).split()))

    def line(self, name: str, key: str) -> Line:
        """Return the zoo.cfg line that sets `key` to the value of the variable `name`."""
        return Line(name, key, self.secret(name) if "password" in key.lower() else self.get(name))

    def is_on(self, name: str) -> bool:
        return is_on(self.get(name))

    def names(self, prefix: str) -> list[str]:
        return [name for name in self._values if name.startswith(prefix)]

    def unused(self) -> Iterator[str]:
        """Yield the names of the `ZOO_*` and `ZOOKEEPER_*` variables that have not been read."""
        return (name for name in (*self.names("ZOO_"), *self.names("ZOOKEEPER_")) if name not in self._accessed)

    def protects(self, name: str) -> bool:
        """Return whether the variable `name` is about security, judging by its name, and is set and not turned off."""
        return bool(_PROTECTION.search(name)) and self.get(name).lower() not in ("", "false", "no", "off", "0")

    def server_lines(self, name: str) -> list[str]:
        """Convert the server list in the variable `name`, in any image's format, to `server.N` lines.

        Raises ContainerError for a malformed list: ignoring it would make each container a separate standalone server.
        """
        text = self.get(name)
        if text.startswith("server.") and all("=" in line[1:-1] for line in text.split()):
            return text.split()
        items = [re.fullmatch(r"(.+?:\d+:\d+(?::[A-Za-z]+)?)(?:::(\d+))?", each) for each in items_of(text)]
        lines = [f"server.{item[2] or number}={item[1]}" for number, item in enumerate(items, 1) if item]
        if len(lines) < len(items) or text.startswith("server."):
            raise ContainerError(
                f"{name} is {shown(text)}: it must have the form server.1=zoo1:2888:3888;2181 server.2=zoo2:2888:3888;"
                "2181, or zoo1:2888:3888,zoo2:2888:3888"
            )
        return lines


def items_of(text: str) -> list[str]:
    """Split a list at commas, semicolons and whitespace."""
    return re.findall(r"[^,;\s]+", text)


def _unquoted(value: str) -> str:
    return value[1:-1].strip() if re.fullmatch(r""""[^"]*"|'[^']*'""", value) else value
