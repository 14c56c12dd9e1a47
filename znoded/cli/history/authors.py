"""Describes who or what made a change, and why a session ended."""

from __future__ import annotations

from znoded.admin.responses.znodes import AuthorFields

#: Labels for the causes of a change other than a client request.
_CAUSES = {
    "close": "close of session",
    "expiry": "expiry of session",
    "ttl": "end of TTL",
    "container": "removal of empty container",
    "lock_delay": "end of lock-delay",
    "zookeeper": "ZooKeeper",
    "server": "the cluster",
}
#: Said of a lock that passed to a session after its client's last request.
SILENT_HOLDER = "its client was already silent at the grant, and may never have known"


def author_text(author: AuthorFields | None) -> str | None:
    """Describe who or what made a change. Return None if the user may not see which client it was."""
    if author is None:
        return "unknown"
    parts = [_CAUSES.get(author["cause"]), author.get("session")]
    login = ",".join(author.get("logins", ())) or ("anonymous" if author.get("address") else None)
    if author["cause"] in ("client", "api"):
        return " ".join(filter(None, [login, author.get("address"), author.get("session")])) or None
    text = " ".join(filter(None, [*parts, login, author.get("address")]))
    return f"{text}: {ending_text(author)}" if author["cause"] == "expiry" and "reason" in author else text


def ending_text(author: AuthorFields) -> str:
    """Describe why a session ended, given the author of the deletion of its ephemerals."""
    text = author.get("reason_text") or _CAUSES[author["cause"]]
    return f"{text} ({ended_by})" if (ended_by := author.get("ended_by")) else text
