"""What a guard raises."""

from __future__ import annotations

SNAPSHOT_ADVICE = "roll back and retry the transaction with the same token, and check the token before the first read"


class StaleToken(Exception):
    """A holder after this one has been here already. `object_name` is what was guarded, `highest` the token it had."""

    def __init__(self, object_name: str, token: int, highest: int) -> None:
        super().__init__(f"token {token} for {object_name!r} is stale: token {highest} was already seen")
        self.object_name = object_name
        self.token = token
        self.highest = highest

    def __reduce__(self) -> tuple[type[StaleToken], tuple[str, int, int]]:
        """Process pools and task queues pickle what a job raised."""
        return type(self), (self.object_name, self.token, self.highest)


class StaleSnapshot(Exception):
    """The transaction may not see a write that the guard accepted. The token is not stale: roll back and retry."""


class OutsideTransaction(Exception):
    """The token was checked outside of a transaction, so that the check would be over before the write."""
