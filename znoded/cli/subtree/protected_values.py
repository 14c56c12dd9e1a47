"""Finds what a plan may show only at a terminal, since the output of a job is read by more people than its znodes."""

from __future__ import annotations

from collections.abc import Collection
from functools import cache
from typing import TYPE_CHECKING, NamedTuple

import click

from znoded.common.acls import ANYONE, READ, granted

if TYPE_CHECKING:
    from znoded.cli.subtree.new_acls import Origin
    from znoded.cli.subtree.plan import Difference
    from znoded.cli.subtree.present import Present

show_option = click.option(
    "--show-values", is_flag=True, help="Show protected values and password hashes also if the output is no terminal."
)


class Protected(NamedTuple):
    """The paths whose values not everybody may read, and whether the password hashes in ACLs are protected too."""

    paths: Collection[str] = ()
    has_hashes: bool = False


def protected_in(present: Present, difference: Difference, origin: Origin | None, *, is_shown: bool) -> Protected:
    """Return what an ACL or a role protects, before or after `difference` or at its `origin`, unless `is_shown`."""
    if is_shown:
        return Protected()
    is_public = cache(lambda acl: bool(granted(acl, ANYONE) & READ))
    states, server_path, paths = (difference.now, difference.then), present.live.connection.server_path, set[str]()
    for path in (*difference.deleted, *difference.created, *difference.values, *difference.acls):
        acls = [state[path].acl for state in states if path in state]
        if origin and path in difference.then:
            acls.append(origin.roles_of(path, present.roles).acl or ())
        if not all(is_public(tuple(acl)) for acl in (*acls, present.roles.at(server_path(path)).acl or ())):
            paths.add(path)
    return Protected(paths, has_hashes=True)
