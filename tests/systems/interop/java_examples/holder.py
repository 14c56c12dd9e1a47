"""The Python end of Holder.java."""

import re
from urllib.parse import quote

from tests.systems.interop.programs import Conversation

#: A session timeout that no busy machine exceeds, and one that tests wait for.
LONG_MS, SHORT_MS = 120_000, 6_000


class Holder(Conversation):
    def begin(self, *words):
        """Start a command without waiting for its result."""
        self.say(" ".join(quote(str(word)) for word in words), "^running ")

    def result(self):
        self.wait_for("^= ")
        return self.heard[-1].removeprefix("= ")

    def hears(self, line, since=0):
        """Wait for a line from another thread, which may have come before a command's result."""
        if line not in self.heard[since:]:
            self.wait_for(f"^{re.escape(line)}$")

    def ask(self, *words):
        self.begin(*words)
        return self.result()

    def do(self, *words):
        result = self.ask(*words)
        assert result == "ok", result


def jdbc_url(database):
    return f"jdbc:{database.kind}://127.0.0.1:{database.port}/{database.name}?user={database.user}"
