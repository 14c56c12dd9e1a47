"""Bounds how much larger than its request a transaction is in the server's log. No I/O.

ZooKeeper checks only the request against `jute.maxbuffer`, but applies that limit to the transaction when it reads its
log or a proposal. One that has outgrown the limit stops the followers, and the next start. znoded logs the request.

An operation takes no more room in a transaction than in a multi (protocol.md 14.3), except for a sequence suffix and
for `auth` entries. The `Writer` sends no sequential create, and its requests have the chroot already.
"""

from __future__ import annotations

from znoded.cli.connection.zk_client import Connection
from znoded.cli.subtree.writes import CREATE, SET_ACL, Write
from znoded.common.login_schemes import AUTH

#: A transaction's header, count of operations and digest, rounded up.
TXN_BYTES = 64
#: For the identities that only the server knows, such as a Kerberos principal or the subject of a certificate.
UNKNOWN_IDENTITIES_BYTES = 4096
#: What an ACL entry has beside the user's name: permissions, lengths, the scheme and a password hash.
ENTRY_BYTES = 128


class LoggedSize:
    """What the server of a connection may add to the requests of a `Writer`."""

    def __init__(self, connection: Connection) -> None:
        # In a live migration, znoded passes the writes on to ZooKeeper.
        is_zookeeper = not connection.is_znoded or any(
            each.is_zookeeper or each.is_migrating for each in connection.cluster.sources.values()
        )
        logins = filter(None, (connection.auth, *connection.add_auth))
        logins_bytes = sum(ENTRY_BYTES + len(each.encode(errors="replace")) for each in logins)
        self._auth_bytes = UNKNOWN_IDENTITIES_BYTES + logins_bytes if is_zookeeper else 0
        #: The bytes that it adds once to a multi.
        self.multi_bytes = TXN_BYTES if is_zookeeper else 0

    def added_to(self, write: Write) -> int:
        """Return the most bytes that it adds to one write, by replacing each `auth` entry with all identities."""
        if not self._auth_bytes or write.action not in (CREATE, SET_ACL):
            return 0
        return sum(self._auth_bytes for entry in write.znode.acl if entry.id.scheme == AUTH.text)
