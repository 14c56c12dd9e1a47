"""A probe that checks whether a client port belongs to this cluster: `srvr` with a hash of the cluster's id.

Any other server, ZooKeeper included, treats it as a normal `srvr`. The cluster's TLS ports answer it without TLS, since
the probing member may have no client certificate. A sender that lacks the cluster's id learns nothing.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable

_PREFIX = b"srvr is this znoded cluster "
THIS_CLUSTER = b"This is the znoded cluster that you named.\n"


def probe_request(cluster_id: str) -> bytes:
    """Return the bytes that ask a client port whether it belongs to the cluster with this id."""
    return _PREFIX + hashlib.sha256(cluster_id.encode()).hexdigest().encode() + b"\n"


def probe_response(first_bytes: bytes, cluster_id: Callable[[], str]) -> bytes:
    """Return `THIS_CLUSTER` if a connection's `first_bytes` ask whether this is cluster `cluster_id()`; else b""."""
    matches = first_bytes.startswith(_PREFIX) and (own := cluster_id()) and first_bytes == probe_request(own)
    return THIS_CLUSTER if matches else b""
