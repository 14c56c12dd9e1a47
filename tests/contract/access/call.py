"""Defines a row of the table of calls."""

from collections.abc import Callable
from dataclasses import dataclass, replace

from tests.contract.access.trial import Trial, run


@dataclass(frozen=True)
class Call:
    """One way to write znodes, with default options and only those that it needs to act."""

    name: str
    #: Takes a `Trial`.
    act: Callable[[Trial], object]
    #: The commands, API operations, admin routes and names of the libraries that it uses, as `table.py` spells them.
    covers: tuple[str, ...]
    #: Whether it brings a deleted `source` back, which the owner of a whole protected subtree must be able to do.
    is_restore: bool = False
    #: Whether it manages tenants. Then the superuser makes the call, unless the world's caller is the operator.
    needs_superuser: bool = False
    #: False if no world gives the product a reason to refuse it.
    can_be_refused: bool = True
    #: False if the product may refuse it in every world.
    must_succeed: bool = True

    def run(self, world):
        is_replaced = self.needs_superuser and world.caller != "operator"
        return run(self.act, replace(world, caller="super") if is_replaced else world)


class Calls(list):
    def add(self, name, *covers, **traits):
        """Return a decorator that adds its function as a row."""

        def decorate(act):
            self.append(Call(name, act, covers, **traits))
            return act

        return decorate
