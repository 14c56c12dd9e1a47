"""Compares who may do what before and after a call, and names each property that the call broke."""

from dataclasses import dataclass, field
from typing import NamedTuple

from tests.contract.access.probing import Survey
from tests.contract.access.worlds import ANONYMOUS, USERS, parent_of

USE = frozenset({"read", "set"})

REFUSED_BUT_CHANGED = "a refusal changed the tree"
WIDER_THAN_SOURCE = "a copy admits somebody whom its source did not"
WIDER_THAN_PARENT = "a new znode admits somebody whom its parent did not"
OVERWRITTEN_WIDER = "somebody gained access to an overwritten znode"
VALUE_EXPOSED = "an overwritten znode shows its new value to somebody whom the source did not"
OTHER_WIDER = "somebody gained access to another znode"
OPEN_BELOW_PROTECTED = "a new znode is open below a protected one"
LEFT_OPEN = "an old znode is now open below a protected one"
CREATOR_LOCKED_OUT = "the caller cannot use what it created"
USER_LOCKED_OUT = "somebody who could use the source cannot use the copy"


class Violation(NamedTuple):
    kind: str
    path: str
    detail: str = ""

    def __str__(self):
        return f"{self.kind}: {self.path} {self.detail}".rstrip()


@dataclass(frozen=True)
class Source:
    """What a call copies or restores: the survey of a tree, and for each path of the copy the path in that tree."""

    survey: Survey | None = None
    paths: dict[str, str] = field(default_factory=dict)
    #: An undo puts back the ACLs that its command replaced, so it may give back the access that they gave.
    is_undo: bool = False

    def rights(self, path):
        """Return the users' rights at the original of `path`, or None if it has none."""
        return self.survey.rights[self.paths[path]] if path in self.paths else None


@dataclass(frozen=True)
class Change:
    """A call's effect. `caller` is a key of `IDENTITIES`."""

    caller: str
    before: Survey
    after: Survey
    source: Source
    is_refused: bool

    def violations(self):
        if self.is_refused:
            old, new = self.before.znodes, self.after.znodes
            changed = (path for path in sorted({*old, *new}) if old.get(path) != new.get(path))
            return [Violation(REFUSED_BUT_CHANGED, path) for path in changed]
        checks = self._nobody_gains, self._nothing_is_open_below_protection, self._nobody_is_locked_out
        return [violation for check in checks for path in self.after.znodes for violation in check(path)]

    def _is_new(self, path):
        old = self.before.znodes.get(path)
        return old is None or old.czxid != self.after.znodes[path].czxid

    def _nobody_gains(self, path):
        now, original = self.after.rights[path], self.source.rights(path)
        others = [name for name in USERS if name != self.caller]
        if self._is_new(path) and original:
            yield from _excess(WIDER_THAN_SOURCE, path, others, now, original)
        elif self._is_new(path):
            ancestor = path
            while self._is_new(ancestor):
                ancestor = parent_of(ancestor)
            yield from _excess(WIDER_THAN_PARENT, path, others, now, self.before.rights[ancestor])
        elif original and self.after.znodes[path] != self.before.znodes[path]:
            old = self.before.rights[path]
            allowed = {name: old[name] | original[name] for name in USERS} if self.source.is_undo else old
            yield from _excess(OVERWRITTEN_WIDER, path, others, now, allowed)
            if self.after.znodes[path].value != self.before.znodes[path].value:
                yield from _excess(VALUE_EXPOSED, path, others, _only({"read"}, now), original)
        else:
            yield from _excess(OTHER_WIDER, path, USERS, now, self.before.rights[path])

    def _nothing_is_open_below_protection(self, path):
        parent, is_new = parent_of(path), self._is_new(path)
        was_so = not is_new and _is_exposed(self.before.rights[path], self.before.rights[parent])
        originals = self.source.rights(path), self.source.rights(parent)
        is_so_in_source = all(originals) and _is_exposed(*originals)
        if _is_exposed(self.after.rights[path], self.after.rights[parent]) and not (was_so or is_so_in_source):
            yield Violation(OPEN_BELOW_PROTECTED if is_new else LEFT_OPEN, path)

    def _nobody_is_locked_out(self, path):
        now, original = self.after.rights[path], self.source.rights(path)
        if self._is_new(path) and original:
            yield from _excess(USER_LOCKED_OUT, path, USERS, _only(USE, original), now)
        elif self._is_new(path) and self.caller in USERS:
            yield from _excess(CREATOR_LOCKED_OUT, path, [self.caller], {self.caller: USE}, now)


def _is_exposed(child, parent):
    """Return whether the first rights are those of an open znode, and the second those of a protected one."""
    return child[ANONYMOUS] >= USE and not parent[ANONYMOUS] >= USE


def _only(wanted, rights):
    return {name: each & wanted for name, each in rights.items()}


def _excess(kind, path, names, rights, limit):
    """Yield a violation if any of the named users has more in `rights` than in `limit`."""
    if more := [f"{name}: {', '.join(sorted(extra))}" for name in names if (extra := rights[name] - limit[name])]:
        yield Violation(kind, path, f"({'; '.join(more)})")
