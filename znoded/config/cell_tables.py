"""The configuration tables of a proxy in front of several clusters (cells): `[proxy.cells]` and `[[proxy.routes]]`."""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import partial

from znoded.common.addresses import MAX_PORT
from znoded.config import values
from znoded.config.fields import key, read_section, section
from znoded.config.tls_tables import CellTlsConfig
from znoded.config.values import Problem, Reader, shown, wrong

MAX_CELLS = 64
#: A placeholder in a route's condition. It matches any name, and that name selects the tenant.
ANY_TENANT = "{tenant}"
#: The valid names for a cell. They are restricted because they appear in URLs and metric labels.
_CELL_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,62}")


def _matching(pattern: str, expected: str) -> Reader:
    def read(value: object, key: str, problems: list[Problem]) -> str | None:
        if isinstance(value, str) and re.fullmatch(pattern, value.replace(ANY_TENANT, "t", 1)):
            return value
        problems.append(wrong(key, shown(value), expected))
        return None

    return read


_server_name = _matching(r"[\w-]+(\.[\w-]+)*\.?", f"a host name without a port or *; one label may be {ANY_TENANT}")
_EMPTY_ATTRIBUTE = r"(.*[,+])?[\w.]+=([,+]|$)"
_attributes = _matching(
    rf"(?!{_EMPTY_ATTRIBUTE})[^{{}}]+", f'attributes of a subject, such as "CN=billing" or "OU={ANY_TENANT}"'
)


def _subject(value: object, key: str, problems: list[Problem]) -> object:
    return _attributes(value, key, problems) and values.subject(value, key, problems)


def _tenant(value: object, key: str, problems: list[Problem]) -> str | None:
    if isinstance(value, str) and re.fullmatch(r"[^/{\x00-\x1f]+", value) and value not in (".", "..", "zookeeper"):
        return value
    problems.append(wrong(key, shown(value), 'the name of a top-level znode without its slash, such as "billing"'))
    return None


@dataclass(frozen=True, slots=True)
class FollowedCell:
    """A cluster that a proxy connects to. `secret_file` and `tls` default to the proxy-wide settings."""

    upstream: tuple[str, ...] = key(values.list_of(values.address, '["zk1.example.org:2888"]'))
    secret_file: str | None = key(values.secret_file, None)
    tls: CellTlsConfig | None = section(CellTlsConfig, optional=True)
    #: The endpoint at which downstream proxies can follow this cell.
    listen: str | None = key(values.optional_endpoint, None)


@dataclass(frozen=True, slots=True)
class RouteConfig:
    """A proxy's rule that sends matching connections to the cluster named `cell`, or to the cluster with `tenant`."""

    port: int | None = key(values.integer(1, MAX_PORT, ""), None)
    server_name: str | None = key(_server_name, None)
    #: Attributes that the subject of the client's certificate must have, among others and in any order.
    certificate: str | None = key(_subject, None)
    cell: str | None = key(values.text, None)
    tenant: str | None = key(_tenant, None)

    @property
    def patterns(self) -> list[str]:
        """The conditions of this route that contain the `{tenant}` placeholder."""
        return [text for text in (self.server_name, self.certificate) if text and ANY_TENANT in text]


def read_cells(value: object, key: str, problems: list[Problem]) -> dict[str, FollowedCell]:
    """Parse the `[proxy.cells.NAME]` tables, one for each cluster behind a proxy. Append any errors to `problems`."""
    cells = values.table_of(partial(read_section, FollowedCell), f"tables [{key}.NAME]")(value, key, problems) or {}
    expected = "a name of up to 63 letters, digits, hyphens and underscores"
    problems.extend(wrong(f"{key}.{name}", shown(name), expected) for name in cells if not _CELL_NAME.fullmatch(name))
    if len(cells) > MAX_CELLS:
        problems.append(Problem(key, f"has {len(cells)} cells; a proxy follows at most {MAX_CELLS}"))
    return dict(cells)


def read_routes(value: object, key: str, problems: list[Problem]) -> tuple[RouteConfig | None, ...]:
    """Parse the `[[proxy.routes]]` tables, appending any errors to `problems`."""
    if not isinstance(value, list) or not all(isinstance(route, dict) for route in value):
        problems.append(
            Problem(key, f"each route is a table of its own that begins with [[{key}]], in double brackets")
        )
        return ()
    return tuple(read_section(RouteConfig, route, f"{key}[{index}]", problems) for index, route in enumerate(value))
