"""A follower with its API, whose reads the test confirms."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from tests.api.harness import ApiHarness
from tests.member.follower import FollowerHarness, FollowingReplica
from znoded.api.transport.site import ApiSite
from znoded.daemon.server import api_backend


class SlowReplica(FollowingReplica):
    """Confirms reads when the test says so."""

    answers: bool | None = True

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.read_requests: list[Callable[[bool], None]] = []

    def confirm_reads(self, then: Callable[[bool], None], can_wait: bool = False) -> None:
        if self.answers is None:
            self.read_requests.append(then)
        else:
            then(self.answers)


class FollowersApi(FollowerHarness, ApiHarness):
    """A follower with its API."""

    replica: SlowReplica

    def __init__(self) -> None:
        FollowerHarness.__init__(self, SlowReplica)
        self.site = ApiSite(api_backend(self.parts))
        self.site.start()
        self.settle()

    def pass_time(self, time_s: float, step_s: float = 0.5) -> None:  # type: ignore[override]
        """Let time go by in steps."""
        while time_s > 0:
            self.now_ms += int(step_s * 1000)
            self.clock.advance(step_s)
            self.settle()
            time_s -= step_s
