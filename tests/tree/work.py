"""Counts work and not time: the lines of Python that run, and what C code does with the tables of a tree.

The tables are replaced by containers written in Python, so that each item that `sum`, `sorted` or `dict` visits is a
line too. A lookup counts more for a long key, which has to be copied and hashed.
"""

from __future__ import annotations

import gc
import sys

KEY_BYTES_PER_STEP = 128


class _Counted:
    steps = 0

    def __iter__(self):
        for item in super().__iter__():  # noqa: UP028 - `yield from` would be one line for all
            yield item

    def __contains__(self, key):
        _Counted.steps += len(key) // KEY_BYTES_PER_STEP if type(key) is bytes else 0
        return super().__contains__(key)


class CountedSet(_Counted, set):
    pass


class CountedDict(_Counted, dict):
    def __getitem__(self, key):
        return super().__getitem__(key) if key in self else {}[key]

    def get(self, key, default=None):
        return super().__getitem__(key) if key in self else default

    def keys(self):
        return dict.fromkeys(iter(self)).keys()

    def values(self):
        return map(self.__getitem__, self)

    def items(self):
        return ((key, self[key]) for key in self)


def attributes_of(owner):
    """The names of the attributes of `owner`, in its slots and in its dict."""
    return {*getattr(owner, "__slots__", ()), *vars(owner)} - {"__dict__", "__weakref__"}


def count_tables(owner):
    """Replace each dict and set among the attributes of `owner`, and those in them."""
    for name in attributes_of(owner):
        setattr(owner, name, _counted(getattr(owner, name)))


def _counted(value):
    if type(value) is dict:
        return CountedDict({key: _counted(each) for key, each in value.items()})
    return CountedSet(value) if type(value) is set else value


def work_of(act):
    """The steps that `act()` takes."""
    lines = 0

    def trace(frame, event, argument):
        nonlocal lines
        lines += 1
        return trace

    _Counted.steps, before = 0, sys.gettrace()
    was_collecting = gc.isenabled()
    gc.disable()  # a collection runs callbacks and finalizers, whose lines would count
    sys.settrace(trace)
    try:
        act()
    finally:
        sys.settrace(before)
        if was_collecting:
            gc.enable()
    return lines + _Counted.steps
