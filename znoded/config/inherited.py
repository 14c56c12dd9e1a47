"""The settings that a proxy inherits from its upstream, so that the same rules apply to all clients."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from operator import and_, attrgetter
from typing import Any

from znoded.common.login_schemes import IP, VERIFIED
from znoded.common.word_traits import WORDS
from znoded.config.checks import contradictions
from znoded.config.fields import OnProxy, declared_as
from znoded.config.laxness import EXPOSURE, exposure_of
from znoded.config.loading import ConfigError
from znoded.config.reach import OPEN, PortAccess, Reach
from znoded.config.schema import Config
from znoded.config.values import EVERY_WORD, Problem

#: The keys that a proxy inherits.
INHERITED = tuple(declared_as(Config, OnProxy.INHERITED, OnProxy.CAPPED))
#: The entry that says whom the members' client ports admit.
PORTS = "client_ports"
#: The entry with the CAs of the members' clients. A member reads them from its files, so its feed adds them.
CAS = "client_cas"
SOURCE = "the proxy's configuration with the settings of its cluster"

Names = tuple[str, ...]


@dataclass(frozen=True, slots=True)
class InheritedConfig(Config):
    """A proxy's configuration with the settings of its cluster."""

    inherited_ports: PortAccess = OPEN
    inherited_cas: tuple[str, ...] = ()

    @property
    def members_ports(self) -> PortAccess:
        return self.inherited_ports

    @property
    def members_cas(self) -> tuple[str, ...]:
        return self.inherited_cas


def settings_of(config: Config) -> dict[str, Any]:
    """Return the settings to send to proxies: the values that they inherit, by key; `PORTS`; and `CAS`.

    The entry `EXPOSURE` describes the security of this server's listeners, for a proxy to compare with its own.
    """
    keys = {key: value for key in INHERITED if (value := attrgetter(key)(config)) is not None}
    ports = config.members_ports if config.is_proxy else config.client.access
    access = {PORTS: [int(ports.open_to), ports.takes_certificates], CAS: config.members_cas}
    return keys | access | {EXPOSURE: exposure_of(config)}


def ports_in(settings: Mapping[str, Any]) -> PortAccess:
    """Return whom the members' client ports admit, according to an upstream's `settings`. Raises ConfigError."""
    match settings:
        case {"client_ports": [int(open_to), bool(takes_certificates)]} if 0 <= open_to <= Reach.NETWORK:
            return PortAccess(Reach(open_to), takes_certificates)
    raise ConfigError(SOURCE, [Problem(PORTS, "the upstream's value is malformed")])


def inherit(config: Config, own_keys: Collection[str], settings: Mapping[str, Any], ports: PortAccess) -> Config:
    """Return a proxy's `config` with its upstream's `settings` (decoded JSON) and `ports` applied. Raises ConfigError.

    `own_keys` are the keys that the proxy's operator has set. They keep their values, except that those in
    `_STRICTER` never allow more than the upstream's.
    """
    problems: list[Problem] = []
    own = {each.name: getattr(config, each.name) for each in dataclasses.fields(Config)}
    config = InheritedConfig(**own, inherited_ports=ports, inherited_cas=tuple(settings.get(CAS, ())))
    for key in INHERITED:
        if key in own_keys and key not in _STRICTER:
            continue
        names = key.split(".")
        if key in settings:
            value = _read(config, names, settings[key], key, problems)
        elif key == "auth.super_digest":  # the only value that can be None, which is not sent
            value = None
        else:
            continue
        if key in own_keys and not problems:
            value = _STRICTER[key](attrgetter(key)(config), value)
        config = _with_value(config, names, value)
    if problems := problems or list(contradictions(config)):
        raise ConfigError(SOURCE, problems)
    return config


def overruled(own: Config, own_keys: Collection[str], config: Config) -> list[str]:
    """Return the keys of a proxy's `own` configuration that `inherit` has changed in `config`."""
    values = {key: attrgetter(key) for key in INHERITED if key in own_keys}
    return [key for key, value in values.items() if value(own) != value(config)]


def _stricter_logins(own: Names, theirs: Names) -> Names:
    """Return the schemes that satisfy both values of `auth.require`. Raises ConfigError if they exclude each other."""
    if not theirs or IP.text in theirs:
        return own
    is_verified = bool(own) and set(own) <= VERIFIED.keys()
    if is_verified and not set(theirs) <= VERIFIED.keys():  # anybody can pass `theirs`
        return own
    if is_verified and set(own).isdisjoint(theirs):
        raise ConfigError(SOURCE, [Problem("auth.require", f"must have {' or '.join(theirs)}, as the cluster's has")])
    return tuple(each for each in own if each in theirs) or theirs


def _stricter_words(own: Names, theirs: Names) -> Names:
    """Return the four-letter words `own`, without those that show paths and that the upstream does not answer."""
    hidden = {name for name, word in WORDS.items() if word.shows_paths and {name, EVERY_WORD}.isdisjoint(theirs)}
    return tuple(name for name in (WORDS if hidden and EVERY_WORD in own else own) if name not in hidden)


#: For the keys in which a proxy must not allow more than its cluster: the value in force, from its own and theirs.
_STRICTER: dict[str, Callable[[Any, Any], object]] = {
    **dict.fromkeys(declared_as(Config, OnProxy.CAPPED), min),
    "auth.require": _stricter_logins,
    "auth.skip_acl": and_,
    "auth.super_digest": lambda _own, theirs: theirs,
    "auth.superusers": lambda own, theirs: tuple(each for each in own if each in theirs),
    "words.allow": _stricter_words,
}


def _read(config: Config, names: list[str], value: object, key: str, problems: list[Problem]) -> object:
    """Parse an upstream's `value` for the attribute path `names`. Report a bad one under the name `key`."""
    *tables, name = names
    table = attrgetter(".".join(tables))(config) if tables else config
    (field,) = (field for field in dataclasses.fields(table) if field.name == name)
    return field.metadata["read"](value, key, problems)


def _with_value(table: Any, names: list[str], value: object) -> Any:
    """Return a copy of `table` with `value` at the attribute path `names`."""
    name, *inner = names
    return dataclasses.replace(table, **{name: _with_value(getattr(table, name), inner, value) if inner else value})
