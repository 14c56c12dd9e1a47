"""Finds ZooKeeper data that would not work under a member's configuration. Such data is reported, but still kept."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from znoded.common.login_schemes import X509, scheme_of
from znoded.config import Config
from znoded.migrate.checks.named import Check, Problem
from znoded.migrate.errors import quote_path
from znoded.tree import memory
from znoded.tree.create import CONTAINER
from znoded.tree.tree import Tree
from znoded.tree.znode import data_bytes_of


def findings(tree: Tree, config: Config) -> list[Problem]:
    """Return one problem, with an example and a remedy, for each way in which the tree conflicts with `config`."""
    return [*_acl_schemes(tree, config), *_sizes(tree, config), *_sessions(tree, config)]


def _acl_schemes(tree: Tree, config: Config) -> Iterator[Problem]:
    tls = config.client.tls
    paths = defaultdict(list)
    for path, acl in tree.acls.items():
        for name in {entry.scheme or b"" for entry in acl}:
            paths[name].append(path)
    for name, found in sorted(paths.items()):
        scheme, what = scheme_of(name), f"ACL entries of scheme {quote_path(name)}, which no client could match"
        if scheme.is_valid is None:
            yield _problem(Check.ACL_SCHEMES, found, what, "znoded has no such scheme, so change these ACLs")
        elif not scheme.is_enabled(config) or (scheme is X509 and not (tls and tls.client_ca)):
            # the HTTP API's CA does not count
            yield _problem(Check.ACL_SCHEMES, found, what, f"set {scheme.setting}")


def _sizes(tree: Tree, config: Config) -> Iterator[Problem]:
    limits = config.limits
    if large := [path for path, node in tree.nodes.items() if data_bytes_of(node) + len(path) > limits.frame_bytes]:
        yield _problem(
            Check.LIMITS, large, "values that could be read but not written again", "raise limits.frame_bytes"
        )
    if full := [path for path, size_bytes in tree.children_bytes.items() if size_bytes >= limits.children_bytes]:
        yield _problem(
            Check.LIMITS, full, "so many children that no more could be created", "raise limits.children_bytes"
        )
    if long := [path for path, acl in tree.acls.items() if len(acl) > limits.acl_entries]:
        yield _problem(Check.LIMITS, long, "ACLs that could not be set again", "raise limits.acl_entries")
    if not config.tree.ttl_nodes and (timed := [path for path, kind in tree.kinds.items() if kind != CONTAINER]):
        yield _problem(Check.TTL_NODES, timed, "a TTL, and no new ones could be created", "set tree.ttl_nodes")
    if limits.keyspace_bytes and tree.keyspace_bytes >= limits.keyspace_bytes:
        full_tree = f"the tree has {tree.keyspace_bytes} bytes, so it could not grow"
        yield Problem(Check.LIMITS, f"{full_tree}: raise limits.keyspace_bytes")
    if memory.estimate(tree) >= tree.memory_limit_bytes:
        yield Problem(Check.LIMITS, "the tree fills the memory of the smallest voter, so it could not grow: add memory")


def _sessions(tree: Tree, config: Config) -> Iterator[Problem]:
    if len(tree.sessions) >= config.limits.sessions:
        many = f"there are {len(tree.sessions)} sessions, so no new one could be opened"
        yield Problem(Check.LIMITS, f"{many}: raise limits.sessions")
    min_ms, max_ms = config.session_timeout_min_ms, config.session_timeout_max_ms
    if odd := [session.timeout_ms for session in tree.sessions.values() if not min_ms <= session.timeout_ms <= max_ms]:
        yield Problem(
            Check.SESSION_TIMEOUTS,
            f"{len(odd)} sessions have timeouts ({min(odd)} to {max(odd)} ms) outside {min_ms} to {max_ms} ms, "
            "so their clients would get other ones: "
            "set limits.session_timeout_min_ms and limits.session_timeout_max_ms",
        )


def _problem(check: Check, paths: list[bytes], what: str, remedy: str) -> Problem:
    count = "1 znode has" if len(paths) == 1 else f"{len(paths)} znodes have"
    return Problem(check, f"{count} {what} (such as {quote_path(min(paths))}): {remedy}")
