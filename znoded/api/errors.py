"""The API's errors, and the conversion of internal errors to them. Each has a code, a message and a remedy."""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from znoded.api.reads import history_errors
from znoded.common.lock_queue import LATCH_CAUSE, LATCH_REMEDY
from znoded.jute.errors import ErrorCode
from znoded.net.http.errors import RouteError
from znoded.tree.acl import READ
from znoded.tree.history.history import Compacted, FutureRevision
from znoded.tree.history.segment import Unreadable
from znoded.tree.inheritance import LOCKED_OUT
from znoded.tree.settings import Needs


def api_error_of(error: RouteError) -> ApiError:
    """Convert the error of a failed read to the corresponding ApiError."""
    match error.__cause__, error.code:
        case Compacted(oldest=oldest), _:
            return compacted(oldest)
        case FutureRevision(current=current), _:
            return future_revision(current)
        case Unreadable(), _:
            return busy()
        case _, "no_node":
            return no_such_key(str(error.body["key"]))
        case _, "no_auth":
            return no_auth(str(error.body["key"]))
    return not_leader()


@contextmanager
def api_errors() -> Iterator[None]:
    """Re-raise the block's errors from `Reads` and from the history as ApiError."""
    try:
        with history_errors():
            yield
    except RouteError as error:
        raise api_error_of(error) from None


class ApiError(Exception):
    """An error response of the API. `action` tells the user what to do, and `details` become extra JSON fields."""

    def __init__(self, code: str, status: int, message: str, action: str, **details: object) -> None:
        super().__init__(message)
        self.status = status
        self.body: dict[str, object] = {"code": code, "message": message, "action": action, **details}

    @property
    def code(self) -> str:
        """The machine-readable error code, such as `no_auth`."""
        return str(self.body["code"])

    @property
    def encoded(self) -> bytes:
        """The JSON body of the error response."""
        return json.dumps({"error": self.body}).encode() + b"\n"


def bad_request(message: str, field: str = "") -> ApiError:
    """Return the error for an invalid request. `field` names the offending field."""
    return ApiError(
        "bad_request", 400, message, "Correct the request: /v1/openapi.json describes each one.", field=field
    )


def line_too_long() -> ApiError:
    """Return the error for a URL or a header that exceeds the length limit."""
    return bad_request("the URL or a header is longer than 16 KiB; send a long path by POST")


def no_such_page(path: str) -> ApiError:
    """Return the error for an unknown endpoint."""
    has_slash = path.endswith("/") and path != "/"
    action = ("Remove the trailing slash. " if has_slash else "") + "/v1/openapi.json lists the endpoints."
    return ApiError("no_such_page", 404, f"unknown endpoint {path}", action)


def no_such_method(method: str, allowed: str) -> ApiError:
    """Return the error for an HTTP method that the endpoint does not support."""
    return ApiError("no_such_method", 405, f"this endpoint does not support {method}", f"Use {allowed}.")


def wrong_host() -> ApiError:
    """Return the error for a Host header that is not one of the listener's names, as in a DNS rebinding attack."""
    message = "the name in the Host header is not allowed (DNS rebinding protection)"
    return ApiError("wrong_host", 421, message, "Use an IP address or localhost, or add the name to api.hosts.")


def auth_failed(message: str) -> ApiError:
    """Return the error for missing or invalid credentials."""
    return ApiError("auth_failed", 401, message, "Send Authorization: Basic base64(user:password), or a certificate.")


def no_auth(key: str = "") -> ApiError:
    """Return the error for an operation that an ACL denies."""
    action = "Authenticate as an identity that the ACL allows."
    return ApiError("no_auth", 403, "permission denied by the ACL of a key", action, key=key)


def locked_out(key: str) -> ApiError:
    """Return the error for a new key that its anonymous creator could not use with an inherited ACL."""
    message = "permission denied: the new key would get its parent's ACL, which does not let this caller use it"
    action = "Log in, so that your identity is added to that ACL, or give acl."
    return ApiError("no_auth", 403, message, action, key=key)


def no_release(key: str) -> ApiError:
    """Return the error for a lock whose ACL lets the caller join its queue, but not leave it."""
    message = "permission denied: the lock's ACL does not let this caller delete its key, so it could not release it"
    return ApiError("no_auth", 403, message, "Give every user of the lock the delete permission on it.", key=key)


def no_role(key: str, is_write: bool) -> ApiError:
    """Return the error for a caller that lacks a tenant role. The message reveals nothing about the tree."""
    if f"{key}/".startswith(("/zookeeper/tenants/", "/zookeeper/quota/zookeeper/")):
        message = "permission denied: this needs the superuser; the role admin may only read a policy and set its roles"
        return ApiError("no_auth", 403, message, "Authenticate as the superuser, or ask the operator.", key=key)
    writer = "admin" if key.startswith(("/zookeeper/quota/", "/zookeeper/lock_delay/")) else "writer"
    message = f"permission denied by the tenant's policy: this needs the role {writer if is_write else 'reader'}"
    action = "Authenticate as an identity with that role, or have the tenant's admin grant it (znoded tenant set)."
    return ApiError("no_auth", 403, message, action, key=key)


#: The message and the action for each right that the write of a quota or a lock-delay can lack.
_SETTING_NEEDS: dict[str, tuple[str, str]] = {
    Needs.ADMIN: (
        "a quota or a lock-delay needs the admin permission on the path that it is for",
        "Authenticate as an admin of that path (in a tenant, with the role admin), or as the superuser.",
    ),
    Needs.ADMIN_BELOW: (
        "this would act on protected keys below an open path, which are another's or too many to check",
        "Choose a path further down, protect the open path with an ACL first, or authenticate as the superuser.",
    ),
    Needs.ADMIN_ABOVE: (
        "a quota within another quota also needs the admin permission on the outer quota's path",
        "Authenticate as an admin of both paths, or as the superuser.",
    ),
    Needs.PROTECTED_PATH: (
        "the quota or lock-delay of an open path cannot be protected by an ACL",
        "Give it the open ACL, protect the path with an ACL first, or authenticate as the superuser.",
    ),
    Needs.SUPERUSER: (
        "a quota on /zookeeper or below needs the superuser",
        "Authenticate as the superuser, or ask the operator.",
    ),
}


def no_setting_right(key: str, needs: str) -> ApiError:
    """Return the error for a caller that may not write the quota or the lock-delay at `key`."""
    message, action = _SETTING_NEEDS[needs]
    return ApiError("no_auth", 403, f"permission denied: {message}", action, key=key)


def no_such_key(key: str = "") -> ApiError:
    action = "Check the path. If the key may be missing, compare its create_revision with 0 in the same transaction."
    return ApiError("no_such_key", 404, "the key does not exist", action, key=key)


def no_such_parent(key: str, op: int) -> ApiError:
    """Return the error for a create or a put whose key has no parent."""
    action = 'Create the parent first, or send "parents": true.'
    return ApiError("no_such_key", 404, "the key's parent does not exist", action, key=key, op=op)


def no_such_key_at(key: str, revision: int, consistency: str) -> ApiError:
    """Return the error for a read of a missing key. Like a successful read, it reports the revision that was read."""
    action = "To wait for it, watch the key after this revision."
    message = f"the key does not exist at revision {revision}"
    return ApiError("no_such_key", 404, message, action, key=key, revision=revision, consistency=consistency)


def session_expired() -> ApiError:
    """Return the error for a session that has ended or never existed."""
    action = "Create a new session. The locks, elections and ephemeral keys of the old one are released."
    return ApiError("session_expired", 410, "the session has expired, was closed or never existed", action)


def not_leader() -> ApiError:
    """Return the error for a member that cannot reach a leader, and so serves no writes or linearizable reads."""
    message = "this member has no leader (election, lost quorum or network partition)"
    action = 'Retry, or use another member. Possibly stale reads work with "consistency": "serializable".'
    return ApiError("not_leader", 503, message, action)


def withdrawn() -> ApiError:
    """Return the error for an interrupted or cancelled call, which assures the client that it is queued for no lock."""
    error = stopping()
    error.body["withdrawn"] = True
    return error


def access_changed() -> ApiError:
    """Return the error that ends streams when a user is removed, or a proxy gets new auth settings from its upstream.

    It has the code not_leader, because clients resume their streams on that code.
    """
    return ApiError("not_leader", 503, "the cluster's access settings have changed", "Retry; watches can resume.")


def migrating() -> ApiError:
    """Return the error for an HTTP API write during a live migration, when only ZooKeeper can accept writes."""
    message = "the cluster follows a ZooKeeper ensemble; this API accepts no writes until the cutover"
    return ApiError("not_leader", 503, message, "Write with a ZooKeeper client, or wait for znoded migrate cutover.")


def outcome_unknown() -> ApiError:
    """Return the error for a write that was submitted without a result, and may or may not be committed."""
    message = "no result for the write; it may or may not be committed"
    return ApiError("outcome_unknown", 504, message, "Read the keys before you retry.")


def busy() -> ApiError:
    """Return the error for an overloaded member, which has reached a limit on connections or pending requests."""
    message = "member overloaded: a limit on connections or pending requests is reached, or the history is unreadable"
    return ApiError("busy", 429, message, "Retry in 1 s, or use another member.")


def rate_limited(tenant: str, limit: str, rate: float, wait_s: float) -> ApiError:
    """Return the error for a client that exceeds its share of a tenant's rate limit."""
    message = f"the tenant {tenant} is over its rate ({limit} is {rate:g})"
    wait_ms = math.ceil(wait_s * 1000)
    action = "Retry after retry_after_ms. The rate is for the whole cluster, so another member does not help."
    return ApiError("rate_limited", 429, message, action, retry_after_ms=wait_ms)


_IN_POLICY = "or have the operator raise the tenant's limit (znoded tenant set)."
_QUOTA_ACTIONS = {
    "max_value_bytes": f"Send a smaller value, {_IN_POLICY}",
    "max_znodes": f"Delete keys, {_IN_POLICY}",
    "max_bytes": f"Delete keys, shorten values, {_IN_POLICY}",
    "max_watches": f"Close other watches and streams, {_IN_POLICY}",
    "path_and_acl_bytes": "Delete keys, or use shorter paths and ACLs. The limit grows with the tenant's max_znodes.",
    "sequence_number": "Use another parent key, or delete this one while it has no children and create it again.",
    "setting_bytes": "Send a smaller value.",
    "tree_memory_bytes": "Delete keys, or give the members more memory.",
    "limits.acl_entries": "Send a shorter ACL, or raise the limit.",
    **dict.fromkeys(("countHardLimit", "byteHardLimit"), "Delete keys, or raise the quota below /zookeeper/quota."),
    **dict.fromkeys(("txn_levels", "txn_read_bytes", "txn_acl_entries"), "Split the transaction."),
}


def quota_exceeded(key: str, limit: str, value: int) -> ApiError:
    """Return the error for a write or a watch that would exceed the limit named `limit`, which is set to `value`."""
    message = f"the request would exceed the limit {limit}, which is {value}"
    action = _QUOTA_ACTIONS.get(limit, "Delete keys, or raise the limit.")
    return ApiError("quota_exceeded", 507, message, action, key=key, limit=limit, limit_value=value)


def tenant_moving(key: str) -> ApiError:
    """Return the error for a request to a tenant that is unavailable while it is being moved between clusters."""
    action = "Retry when the move is over; /zookeeper/moves tells how far it is."
    return ApiError("tenant_moving", 503, "the tenant is being moved between clusters", action, key=key)


def tenant_moved(key: str) -> ApiError:
    """Return the error for a tenant that has moved to another cluster."""
    action = "Use its new cluster, with a new session; /zookeeper/moves names it."
    return ApiError("tenant_moved", 410, "the tenant was moved to another cluster", action, key=key)


def cross_cell(places: str, key: str) -> ApiError:
    """Return the error for a request that spans several of the clusters behind a proxy, which `places` describes."""
    action = 'Send one request for each tenant. Create a session with "tenant" to have it in that tenant\'s cell.'
    return ApiError("cross_cell", 400, f"the request spans cells: {places}", action, key=key)


def placement_unknown(why: str) -> ApiError:
    """Return the error for a request that a proxy did not run because it cannot tell which cluster to route it to."""
    return ApiError(
        "placement_unknown", 503, why, "Retry, or use another proxy. /cells on its admin listener says more."
    )


def cell_unreachable(cell: str) -> ApiError:
    """Return the error for a request that a proxy cannot serve because it cannot reach the cluster named `cell`."""
    return ApiError("not_leader", 503, f"this proxy cannot reach cell {cell}", "Retry, or use another proxy.")


def refused_value(why: str, key: str, op: int) -> ApiError:
    """Return the error for a value that violates a tenant's policy, or that is itself an invalid policy."""
    return ApiError("bad_request", 400, why, "Correct the value.", field=key, op=op)


def disk_full() -> ApiError:
    return ApiError(
        "disk_full", 507, "the member's disk is full", "Free disk space; writes resume automatically. Reads still work."
    )


def files_lost() -> ApiError:
    """Return the error for a write that a restart would lose. Clients handle it as they do a full disk."""
    hint = "Do not restart the servers; `znoded status` names the steps. Reads still work."
    return ApiError("disk_full", 507, "data files are lost, so a restart would lose this write", hint)


def compacted(oldest: int, message: str = "") -> ApiError:
    """Return the error for changes that are no longer in the history, or are too large to send."""
    message = message or f"history begins at revision {oldest}"
    action = "Read the current state with range, then watch after the revision of that response."
    return ApiError("compacted", 410, message, action, oldest=oldest)


def future_revision(revision: int) -> ApiError:
    """Return the error for a requested revision that does not exist yet. `revision` is the newest that does."""
    message = f"the newest revision is {revision}"
    return ApiError("future_revision", 400, message, "Use a revision that this cluster returned.", newest=revision)


def value_too_large(limit_bytes: int) -> ApiError:
    """Return the error for a request that is too large for one log command."""
    message = f"request too large: keys and values are limited to {limit_bytes} bytes in total"
    return ApiError("value_too_large", 413, message, "Send less, or raise limits.frame_bytes.", limit_bytes=limit_bytes)


def lock_timeout(lock: str) -> ApiError:
    action = "Retry, or raise timeout_ms. This contender has left the queue."
    return ApiError("lock_timeout", 409, "timed out waiting for the lock", action, lock=lock)


def superseded(lock: str) -> ApiError:
    """Return the error for an acquire whose contender znode was taken over or removed by a duplicate request.

    Only the client knows which of its requests is the current one.
    """
    message = "another request with the same contender took over its place in the queue, or left the queue"
    return ApiError("superseded", 409, message, "If this was your latest request, send it again.", lock=lock)


def lock_lost(lock: str) -> ApiError:
    """Return the error for an acquire whose contender znode was deleted by someone else during the wait."""
    message = "the contender's key was deleted while it waited for the lock"
    action = "Acquire again, with the same contender if you chose one; find out who writes to keys below the lock."
    return ApiError("lock_lost", 409, message, action, lock=lock)


def latch_conflict(lock: str) -> ApiError:
    """Return the error for an acquire on a path that Curator's LeaderLatch uses."""
    return ApiError("latch_conflict", 409, LATCH_CAUSE, f"{LATCH_REMEDY}.", lock=lock)


def slow_reader(revision: int, limit_bytes: int) -> ApiError:
    """Return the error that ends a stream whose client reads too slowly."""
    message = f"more than {limit_bytes} bytes were waiting to be read, or nothing was read for a minute"
    action = "Read faster, or watch less; resume after the last revision that you received."
    return ApiError("slow_reader", 429, message, action, revision=revision)


def stopping() -> ApiError:
    """Return the error for a call that ends because the member is shutting down."""
    return ApiError("stopping", 503, "this member is shutting down", "Use another member; watches can resume there.")


def internal() -> ApiError:
    """Return the error for a bug in the server. The details are only in the log."""
    return ApiError("internal", 500, "internal error", "Report it as a bug, with the member's log.")


def _bad_arguments(key: str) -> ApiError:
    if key.endswith("/") and key != "/":
        message = "the path has a trailing slash, which only a sequential key with a valid parent may have; remove it"
        return bad_request(message, key)
    return bad_request("the key is not a valid path, is a system key, or is ephemeral without a session", key)


def _conflict(code: str, message: str, action: str) -> Callable[[str], ApiError]:
    return lambda key: ApiError(code, 409, message, action, key=key)


_BY_ERROR: dict[int, Callable[[str], ApiError]] = {
    ErrorCode.NO_NODE: no_such_key,
    ErrorCode.NO_AUTH: no_auth,
    ErrorCode.NOT_READ_ONLY: tenant_moving,
    ErrorCode.SESSION_EXPIRED: lambda _key: session_expired(),
    ErrorCode.SYSTEM_ERROR: lambda _key: disk_full(),
    ErrorCode.NODE_EXISTS: _conflict(
        "key_exists", "the key already exists",
        "Use put, or another key. An ephemeral put needs a key that is new or its own session's: delete it first.",
    ),
    ErrorCode.BAD_VERSION: _conflict("bad_version", "the key has a different version", "Read the key again and retry."),
    ErrorCode.NOT_EMPTY: _conflict(
        "not_empty", "the key has children", 'Delete them first, or use /v1/delete with "recursive": true.'
    ),
    ErrorCode.NO_CHILDREN_FOR_EPHEMERALS: _conflict(
        "parent_is_ephemeral", "an ephemeral key cannot have children", "Use a persistent parent."
    ),
    ErrorCode.INVALID_ACL: lambda key: bad_request("the ACL is invalid, or has scheme auth without credentials", key),
    ErrorCode.BAD_ARGUMENTS: _bad_arguments,
    ErrorCode.QUOTA_EXCEEDED: lambda key: ApiError(
        "quota_exceeded", 507, "a quota or a limit would be exceeded",
        "Delete keys, raise the quota, or send a smaller request.", key=key,
    ),
}  # fmt: skip


def of_refusal(error: int, key: str = "", op: int | None = None, rule: tuple[str, int] | tuple[()] = ()) -> ApiError:
    """Convert the ZooKeeper error code of a rejected write of `key` to an ApiError.

    `op` is the index of the failed op in its transaction. `rule` is (name, value) if a limit was exceeded, ("role",
    permission bit) if the client's tenant roles lack that permission, and begins with a `Needs` for a refused setting.
    """
    if rule and rule[0] in _SETTING_NEEDS:
        api_error = no_setting_right(key, rule[0])
    elif rule and rule[0] == LOCKED_OUT:
        api_error = no_release(key) if rule[1] else locked_out(key)
    elif rule:
        api_error = no_role(key, rule[1] != READ) if error == ErrorCode.NO_AUTH else quota_exceeded(key, *rule)
    else:
        api_error = _BY_ERROR[error](key) if error in _BY_ERROR else internal()
    if op is not None:
        api_error.body["op"] = op
    return api_error
