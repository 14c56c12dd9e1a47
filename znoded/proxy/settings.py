"""Applies the settings that a proxy inherits from its cluster."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from operator import attrgetter
from typing import Any

from twisted.logger import Logger

from znoded.access.logins import has_required
from znoded.config import AuthConfig, Config
from znoded.config.inherited import inherit, settings_of
from znoded.config.laxness import laxer_than
from znoded.server.availability import Availability
from znoded.server.state import ServerState
from znoded.tree.acl import SUPER

log = Logger()

_WHO_IS_SUPER = attrgetter("skip_acl", "super_digest", "superusers")


class InheritedSettings:
    """Applies the cluster's settings to a proxy's configuration. Keys set by its operator (`own_keys`) are kept."""

    def __init__(
        self,
        state: ServerState,
        availability: Availability,
        own_keys: Collection[str],
        on_inherited: Callable[[Config], None],
        on_changed: Callable[[], None],
    ) -> None:
        """`on_inherited` runs whenever settings arrive from upstream, `on_changed` if they change while serving."""
        self._state = state
        self._availability = availability
        self._own_config, self._own_keys = state.config, own_keys
        self._on_inherited = on_inherited
        self._on_changed = on_changed
        #: A description of the settings in which this proxy is less strict than its upstream.
        self.laxer = ""

    def inherit(self, settings: Mapping[str, Any]) -> None:
        """Apply the settings received from an upstream. Raises ConfigError."""
        before, config = self._state.config, inherit(self._own_config, self._own_keys, settings)
        laxer = "" if self._state.is_worker else ", ".join(laxer_than(config, settings))
        if laxer and laxer != self.laxer:
            log.warn("this proxy is laxer than its upstream in: {laxer}", laxer=laxer)
        self.laxer = laxer
        self._state.config, self._state.limits = config, config.limits
        self._on_inherited(config)
        if not self._availability.serving or settings_of(config) == settings_of(before):
            return
        self._on_changed()
        self._withdraw_rights(before.auth, config.auth)

    def _withdraw_rights(self, before: AuthConfig, auth: AuthConfig) -> None:
        """Close the connections whose rights the new auth settings may revoke, so that their clients log in again."""
        if not auth.skip_acl and _WHO_IS_SUPER(auth) != _WHO_IS_SUPER(before):
            self._state.access_changes += 1
            self._state.admission.abort(lambda each: SUPER in each.identities)
        if auth.require != before.require:
            self._state.access_changes += 1
            self._state.admission.abort(lambda each: not (each.is_own or has_required(each.identities, auth)))
