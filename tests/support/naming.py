"""Compares a message by the values in it, whatever its wording."""

import re


class Naming:
    """Equal to a text or an exception that has these values in this order, none as a part of a word or number."""

    def __init__(self, *values, without=()):
        self.values, self.without = values, without

    def __eq__(self, text):
        pattern = ".*".join(rf"(?<![\w-])(?<!\d\.){re.escape(str(value))}(?!\w)" for value in self.values)
        has_all = isinstance(text, str | Exception) and bool(str(text) and re.search(pattern, str(text), re.DOTALL))
        return has_all and not any(Naming(value) == text for value in self.without)

    def __repr__(self):
        return f"Naming{self.values}" + f" without {self.without}" * bool(self.without)
