"""Parses the Ansible inventory of a `znoded init` directory, which operators may have edited. No I/O."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

import yaml

from znoded.common.addresses import host_of, is_ip_address

#: Ansible prefers libyaml too, which accepts tabs in more places.
_LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


@dataclass(frozen=True)
class Inventory:
    """The generated variables of an inventory. `servers` has each server's own variables, by its name."""

    profile: str = ""
    servers: dict[str, dict[str, str]] = field(default_factory=dict)

    def hosts_of(self, name: str) -> list[str]:
        """Return the hosts in a server's `ansible_host`, `address` and `peer`, in this order, as far as it has them."""
        variables = self.servers.get(name, {})
        values = (variables[key] for key in ("ansible_host", "address", "peer") if key in variables)
        return [each.strip("[]") if is_ip_address(each) else host_of(each) for each in values]


class BadInventory(ValueError):
    """The text is not an inventory in YAML, so its hosts are unknown."""


def parse_inventory(text: str) -> Inventory:
    """Parse an inventory in YAML. A text without a document gives an empty one. Raises BadInventory.

    No value is converted, so tags such as `!vault` need no support, and an IPv6 address is never taken for a number.
    """
    servers: dict[str, dict[str, str]] = {}
    if text.lstrip().startswith("$ANSIBLE_VAULT"):
        raise BadInventory("it is encrypted with ansible-vault")
    try:
        groups = _mapping(yaml.compose(text, _LOADER), "it")
        for name, entry in _entries(groups):
            servers.setdefault(host_of(name), {}).update(_scalars(entry, name))  # Ansible allows NAME:PORT
        return Inventory(_scalars(_mapping(groups.get("all"), "all").get("vars"), "vars").get("profile", ""), servers)
    except yaml.YAMLError as error:
        line = f" at line {mark.line + 1}" if (mark := getattr(error, "problem_mark", None)) else ""
        raise BadInventory(f"it is not valid YAML{line}") from error
    except RecursionError:
        raise BadInventory("a group contains itself") from None


def _entries(groups: dict[str, object]) -> Iterator[tuple[str, object]]:
    """Yield the name and the variables of each host in these groups and their children, in the order of the file."""
    for name, group in groups.items():
        for section, content in _mapping(group, name).items():
            if section == "hosts":
                yield from _named(content, section).items()
            elif section == "children":
                yield from _entries(_named(content, section))


def _named(node: object, section: str) -> dict[str, object]:
    """Return the hosts or groups of a section by name. Ansible also takes a single name in place of a mapping."""
    return {} if isinstance(node, yaml.ScalarNode) else _mapping(node, section)


def _mapping(node: object, name: str) -> dict[str, object]:
    """Return a mapping node's values by key, with those that it merges by `<<`. Raises BadInventory."""
    if node is None or (isinstance(node, yaml.ScalarNode) and (node.tag.endswith(":null") or not node.value)):
        return {}
    if not isinstance(node, yaml.MappingNode):
        raise BadInventory(f"{name} is not a YAML mapping")
    yaml.constructor.SafeConstructor().flatten_mapping(node)
    return {str(key.value): value for key, value in node.value}


def _scalars(node: object, name: str) -> dict[str, str]:
    values = _mapping(node, name).items()
    return {key: each.value.strip() for key, each in values if isinstance(each, yaml.ScalarNode)}
