"""Detects open connections whose CA has been removed from the CA file."""

from __future__ import annotations

from collections.abc import Callable

from OpenSSL import SSL
from twisted.logger import Logger

from znoded.net.tls.trust import Trust

#: How long a CA file must be unchanged before it applies. A half-written file looks complete between two certificates.
SETTLE_S = 5.0

log = Logger()


class RemovedCas:
    """Finds the connections to close because their CA was removed. `current()` is None if TLS files are unusable."""

    def __init__(self, path: str, current: Callable[[], SSL.Context | None], clock: Callable[[], float]) -> None:
        self._path = path
        self._current = current
        self._clock = clock
        self._digest: bytes | None = None
        self._since_s = clock()
        self._settled: SSL.Context | None = None
        self._warned_of: SSL.Context | None = None

    def poll(self) -> bool:
        """Check the TLS files for changes, and return whether the open connections must be verified again."""
        context = self._current()
        digest = context.get_app_data().file_digest if context else None
        if digest != self._digest:
            self._digest, self._since_s = digest, self._clock()
        before = self._settled
        self._settled = context if digest and self._clock() - self._since_s >= SETTLE_S else None
        return self._settled not in (None, before)

    def rejects(self, connection: SSL.Connection, is_between_servers: bool) -> bool:
        """Return whether to close a connection because the peer's CA has been removed since the handshake.

        A connection between servers stays open if the CA of this server's own certificate was removed too. It could not
        be reopened, so deploying one wrong CA file to all members would otherwise cost the quorum.
        """
        context, presented = self._settled, connection.get_peer_certificate()
        if presented is None or context is None or context is not self._current():
            return False
        old: Trust = connection.get_context().get_app_data()
        new: Trust = context.get_app_data()
        sent = connection.get_peer_cert_chain() or ()
        if old.file_digest == new.file_digest or new.has_ca_of(presented, sent):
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
