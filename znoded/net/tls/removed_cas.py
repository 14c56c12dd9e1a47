"""Decides when a changed CA file counts for open connections, and which of them it no longer admits."""

from __future__ import annotations

from collections.abc import Callable

from OpenSSL import SSL
from twisted.logger import Logger

from znoded.net.tls.trust import Trust

#: How long a CA file must stay the same. One that is being written may look whole between two certificates.
SETTLE_S = 5.0

log = Logger()


class RemovedCas:
    """Follows the CA file of one TLS table. `current` gives its context, or None while its files are unusable."""

    def __init__(self, path: str, current: Callable[[], SSL.Context | None], clock: Callable[[], float]) -> None:
        self._path = path
        self._current = current
        self._clock = clock
        self._digest: bytes | None = None
        self._since_s = clock()
        self._settled: SSL.Context | None = None
        self._warned_of: SSL.Context | None = None

    def poll(self) -> bool:
        """Look at the files, and return whether the open connections need another check."""
        context = self._current()
        digest = context.get_app_data().file_digest if context else None
        if digest != self._digest:
            self._digest, self._since_s = digest, self._clock()
        before = self._settled
        self._settled = context if digest and self._clock() - self._since_s >= SETTLE_S else None
        return self._settled not in (None, before)

    def shuts_out(self, connection: SSL.Connection, is_between_servers: bool) -> bool:
        """Whether the other end's certificate has lost its CA since the handshake.

        Links between servers stay while this server's own certificate has lost its CA too. None could be made again,
        so one wrong file on all members would cost the quorum.
        """
        context, shown = self._settled, connection.get_peer_certificate()
        if shown is None or context is None or context is not self._current():
            return False
        old: Trust = connection.get_context().get_app_data()
        new: Trust = context.get_app_data()
        sent = connection.get_peer_cert_chain() or ()
        if old.file_digest == new.file_digest or new.has_ca_of(shown, sent):
            return False
        own = SSL.Connection(context).get_certificate() if is_between_servers else None
        own_before = connection.get_certificate()
        if own is None or own_before is None or new.has_ca_of(own, sent) or not old.has_ca_of(own_before, sent):
            return True
        if self._warned_of is not context:
            self._warned_of = context
            log.error(
                "{path} lacks the CA of this server's own certificate, so its links to other servers stay open;"
                " install the new certificate, or put the CA back",
                path=self._path,
            )
        return False
