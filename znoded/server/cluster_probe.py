"""How a cluster recognizes itself at a client port: by a `srvr` whose argument names it.

Every other server, ZooKeeper included, answers that as any `srvr`. A TLS port of the cluster answers it without TLS,
since the member that asks may have no client certificate. Only who knows the cluster's id learns anything from it.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable

_BEGINNING = b"srvr is this znoded cluster "
THIS_CLUSTER = b"This is the znoded cluster that you named.\n"


def question_for(cluster_id: str) -> bytes:
    """What to send to a client port."""
    return _BEGINNING + hashlib.sha256(cluster_id.encode()).hexdigest().encode() + b"\n"


def answer_to(first_bytes: bytes, cluster_id: Callable[[], str]) -> bytes:
    """Empty unless a connection began with the question for this cluster."""
    is_meant = first_bytes.startswith(_BEGINNING) and (own := cluster_id()) and first_bytes == question_for(own)
    return THIS_CLUSTER if is_meant else b""
