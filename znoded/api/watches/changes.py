"""Watches of a key or a prefix: streams that send every change, and catch up from the history when behind."""

from __future__ import annotations

from collections.abc import Generator

from znoded.api import errors
from znoded.api.calls import Form
from znoded.api.waiting import RETRY_S
from znoded.api.watches.feed import PROGRESS_TICKS, Feed
from znoded.api.watches.lines import EncodedChange, EncodedRevision, line
from znoded.api.watches.replay import Portion
from znoded.api.watches.streams import Group, Stream
from znoded.common.login_schemes import IP
from znoded.tree.acl import Identities


class ChangeGroup(Group):
    """Watches a key, or a key and all below it."""

    _feed: Feed

    def queue(self, revision: EncodedRevision, changes: list[EncodedChange]) -> None:
        """Those that may be read become a line. If the group cannot judge one, each stream replays them."""
        if any(change.needs_replay for change in changes):
            self.catch_up()
            return
        encoded = revision.line(self.form, changes, self.identities)
        if encoded is not None:
            self.append(revision.revision, encoded)
            self._feed.count_events(self, [change.path for change in changes if change.may_be_told(self.identities)])

    def catch_up(self) -> None:
        """Each stream looks for itself what it missed; or hears that it is not known any more."""
        for stream in self.streams:
            stream.fall_behind()
        self._feed.time_events(self, 1)


class WatchStream(Stream):
    """Watches a key or a prefix."""

    _feed: Feed

    def __init__(
        self, feed: Feed, form: Form, path: bytes, is_prefix: bool, after: int | None, identities: Identities
    ) -> None:
        super().__init__(feed, form, feed.explain)
        self._identities = identities
        # With its address, each host would be a group of its own.
        shared = tuple(identity for identity in identities if identity[0] != IP.name)
        self._key = ("watch", path, is_prefix, form, shared)
        feed.advance()
        group = feed.join(self, self._key, lambda: ChangeGroup(feed, feed.queue_limits, path, is_prefix, form, shared))
        self._group = group
        self.position = feed.position if after is None else after
        self.next_line = group.end
        self.is_live = False
        self._making: Generator[None, None, Portion] | None = None
        self._silent_ticks = 0

    def tick(self) -> None:
        """Report progress during a long search of the history too, or the client would give up and start over."""
        super().tick()
        self._silent_ticks = 0 if self.is_live or self.is_blocked else self._silent_ticks + 1
        if self._silent_ticks >= PROGRESS_TICKS:
            self._send_progress()

    def write(self) -> None:
        """Send what there is. A portion that is begun is finished even for a blocked client: others wait for it."""
        if self._making is None:
            super().write()
        else:
            self._step(self._making)

    def end(self, error: errors.ApiError | None = None) -> None:
        making, self._making = self._making, None
        if making is not None:
            making.close()
        super().end(error)

    def _step(self, making: Generator[None, None, Portion]) -> None:
        """Go on with a portion of the history, and send it if it is complete."""
        self._making = None
        try:
            next(making)
            self._making = making
        except StopIteration as made:
            data, self.position = made.value
            if data:
                self._send(data)
            if self.position == self._feed.position:
                super().write()  # join the group now: under load, the feed has moved on by the next turn
        except errors.ApiError as error:
            self.end(error)
        self._feed.write_later(self)

    def _catch_up(self, group: Group) -> None:
        """Read on in the history, up to where the feed is; there, go on with the others."""
        feed = self._feed
        if self.position < feed.position:
            self._step(feed.past.portion(group, self._identities, self.position, feed.position))
            return
        if self.position > feed.position:  # which is on its way there
            feed.reactor.callLater(RETRY_S, feed.write_later, self)
            return
        self.is_live = True
        self.next_line = group.end
        self._send_progress()

    def _send_progress(self) -> None:
        self._send(line(self._form, "progress", {"revision": self.position}))

    def _send(self, data: bytes) -> None:
        self._silent_ticks = 0
        self._sink.send(data)
