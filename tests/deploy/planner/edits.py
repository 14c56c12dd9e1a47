"""The changes that an operator makes in the directory."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.deploy.planner.directory import CRASHES, SERVES_NOBODY, Line, machine_of
from znoded.deploy.installer.facts import LEARNER, VOTER

if TYPE_CHECKING:
    from tests.deploy.planner.operator import Operator


def any_server(operator: Operator) -> str:
    return operator.random.choice(list(operator.directory.lines))


def any_member(operator: Operator) -> str:
    return operator.random.choice(list(operator.directory.members))


def change_setting(operator: Operator) -> None:
    operator.directory.set(tuning=operator.fleet.unique("value"))


def add_operator(operator: Operator) -> None:
    operator.directory.set(operators=(operator.fleet.unique("oncall"), *operator.directory.settings.operators))


def add_member(operator: Operator) -> None:
    operator.directory.lines[operator.fleet.unique("member-")] = Line((operator.fleet.new_host(),))


def add_proxy(operator: Operator) -> None:
    operator.directory.lines[operator.fleet.unique("proxy-")] = Line((operator.fleet.new_host(),))


def delete_server(operator: Operator) -> None:
    if [name := any_server(operator)] != operator.directory.voters:
        del operator.directory.lines[name]


def replace_member(operator: Operator) -> None:
    del operator.directory.lines[any_member(operator)]
    add_member(operator)


def replace_machine(operator: Operator) -> None:
    operator.directory.edit(any_server(operator), hosts=(operator.fleet.new_host(),))


def change_role(operator: Operator) -> None:
    if [name := any_member(operator)] != operator.directory.voters:
        operator.directory.edit(name, role=LEARNER if name in operator.directory.voters else VOTER)


def renew_keys(operator: Operator) -> None:
    operator.directory.keys = operator.directory.keys._replace(serial=operator.directory.keys.serial + 1)


def advance_ca(operator: Operator) -> None:
    """Take the next of the steps trust, sign and finish."""
    keys = operator.committed.keys
    if len(keys.trusted) == 1:
        operator.directory.keys = keys._replace(trusted=(keys.issuer, operator.fleet.unique("ca")))
    elif keys.issuer == keys.trusted[0]:
        operator.directory.keys = keys._replace(issuer=keys.trusted[1])
    else:
        operator.directory.keys = keys._replace(trusted=(keys.issuer,))


def upgrade(operator: Operator) -> None:
    operator.directory.program = operator.fleet.unique("release")


def rename_host(operator: Operator, name: str = "") -> None:
    name = name or any_server(operator)
    machine = machine_of(operator.directory.lines[name].hosts[0])
    operator.directory.edit(name, hosts=(operator.fleet.unique(f"{machine}.domain"),))


def rename_all_hosts(operator: Operator) -> None:
    for name in operator.directory.lines:
        rename_host(operator, name)


def move_peer_port(operator: Operator) -> None:
    name = any_member(operator)
    operator.directory.edit(name, peer_port=operator.directory.lines[name].peer_port + 1)


def move_client_port(operator: Operator) -> None:
    operator.directory.set(ports=(operator.directory.settings.ports[-1] + 1,))


def change_secret(operator: Operator) -> None:
    operator.directory.set(secret=operator.fleet.unique("secret"))


def replace_operators(operator: Operator) -> None:
    operator.directory.set(operators=(operator.fleet.unique("oncall"),))


def set_bad_value(operator: Operator) -> None:
    operator.directory.set(tuning=operator.random.choice([CRASHES, SERVES_NOBODY]))


#: Any number of these is never refused.
COMBINABLE = [change_setting, add_operator, add_member, add_proxy, renew_keys, advance_ca, upgrade]
#: One of these is never refused by a cluster of three or more voters.
ORDINARY = [*COMBINABLE, delete_server, replace_member, replace_machine, change_role, rename_host, move_peer_port]
ALL = [*ORDINARY, rename_all_hosts, move_client_port, change_secret, replace_operators, set_bad_value]
