"""The status, the code and the fields of each error, and the values in its texts."""

from __future__ import annotations

import json
import re

from tests.api.calls import details
from znoded.api import errors
from znoded.api.schema import DOCUMENT
from znoded.jute.errors import ErrorCode
from znoded.tree.acl import ADMIN, CREATE, READ
from znoded.tree.settings import Needs

KEY, LOCK = {"key": "/k"}, {"lock": "/l"}


def table():
    """Each row has an error, its status, code and fields, and a pattern for its message."""

    def refusal(code, *rule):
        return errors.of_refusal(code, "/k", None, rule)

    limit = KEY | {"limit": "max_bytes", "limit_value": 77}
    return [
        (errors.bad_request("why", "f"), 400, "bad_request", {"field": "f"}, "why"),
        (errors.line_too_long(), 400, "bad_request", {"field": ""}, "16 KiB"),
        (errors.refused_value("why", "/k", 3), 400, "bad_request", {"field": "/k", "op": 3}, "why"),
        (errors.no_such_page("/p"), 404, "no_such_page", {}, "/p"),
        (errors.no_such_method("PUT", "GET"), 405, "no_such_method", {}, "PUT"),
        (errors.wrong_host(), 421, "wrong_host", {}, "Host"),
        (errors.auth_failed("why"), 401, "auth_failed", {}, "why"),
        (
            errors.no_such_key_at("/k", 77, "past"),
            404,
            "no_such_key",
            KEY | {"revision": 77, "consistency": "past"},
            "77",
        ),
        (errors.not_leader(), 503, "not_leader", {}, ""),
        (errors.access_changed(), 503, "not_leader", {}, ""),
        (errors.migrating(), 503, "not_leader", {}, "ZooKeeper"),
        (errors.cell_unreachable("east"), 503, "not_leader", {}, "east"),
        (errors.stopping(), 503, "stopping", {}, ""),
        (errors.withdrawn(), 503, "stopping", {"withdrawn": True}, ""),
        (errors.outcome_unknown(), 504, "outcome_unknown", {}, ""),
        (errors.busy(), 429, "busy", {}, ""),
        (errors.rate_limited("T", "L", 2.5, 7.0001), 429, "rate_limited", {"retry_after_ms": 7001}, r"T.*L.*2\.5"),
        (errors.tenant_moved("/k"), 410, "tenant_moved", KEY, ""),
        (errors.cross_cell("east, west", "/k"), 400, "cross_cell", KEY, "east, west"),
        (errors.placement_unknown("why"), 503, "placement_unknown", {}, "why"),
        (errors.compacted(77), 410, "compacted", {"oldest": 77}, "77"),
        (errors.compacted(77, "why"), 410, "compacted", {"oldest": 77}, "why"),
        (errors.future_revision(77), 400, "future_revision", {"newest": 77}, "77"),
        (errors.value_too_large(77), 413, "value_too_large", {"limit_bytes": 77}, "77"),
        (errors.lock_timeout("/l"), 409, "lock_timeout", LOCK, ""),
        (errors.superseded("/l"), 409, "superseded", LOCK, ""),
        (errors.lock_lost("/l"), 409, "lock_lost", LOCK, ""),
        (errors.latch_conflict("/l"), 409, "latch_conflict", LOCK, "LeaderLatch"),
        (errors.slow_reader(55, 77), 429, "slow_reader", {"revision": 55}, "77"),
        (errors.no_role("/zookeeper/tenants", True), 403, "no_auth", {"key": "/zookeeper/tenants"}, "superuser"),
        (errors.no_role(own := "/zookeeper/quota/zookeeper", True), 403, "no_auth", {"key": own}, "superuser"),
        (errors.no_role(quota := "/zookeeper/quota/t", True), 403, "no_auth", {"key": quota}, "admin$"),
        (errors.no_role(delay := "/zookeeper/lock_delay/t", True), 403, "no_auth", {"key": delay}, "admin$"),
        *((refusal(ErrorCode.NO_AUTH, needs, ADMIN), 403, "no_auth", KEY, "quota|open path") for needs in Needs),
        (errors.no_role(quota, False), 403, "no_auth", {"key": quota}, "reader"),
        (refusal(ErrorCode.NO_AUTH, "role", READ), 403, "no_auth", KEY, "reader"),
        (refusal(ErrorCode.NO_AUTH, "role", CREATE), 403, "no_auth", KEY, "writer"),
        (refusal(ErrorCode.NO_AUTH), 403, "no_auth", KEY, "ACL"),
        (refusal(ErrorCode.NO_NODE), 404, "no_such_key", KEY, ""),
        (refusal(ErrorCode.NOT_READ_ONLY), 503, "tenant_moving", KEY, ""),
        (refusal(ErrorCode.SESSION_EXPIRED), 410, "session_expired", {}, ""),
        (refusal(ErrorCode.SYSTEM_ERROR), 507, "disk_full", {}, ""),
        (refusal(ErrorCode.NODE_EXISTS), 409, "key_exists", KEY, ""),
        (refusal(ErrorCode.BAD_VERSION), 409, "bad_version", KEY, ""),
        (refusal(ErrorCode.NOT_EMPTY), 409, "not_empty", KEY, ""),
        (refusal(ErrorCode.NO_CHILDREN_FOR_EPHEMERALS), 409, "parent_is_ephemeral", KEY, ""),
        (refusal(ErrorCode.INVALID_ACL), 400, "bad_request", {"field": "/k"}, "ACL"),
        (refusal(ErrorCode.BAD_ARGUMENTS), 400, "bad_request", {"field": "/k"}, "system"),
        (errors.of_refusal(ErrorCode.BAD_ARGUMENTS, "/", 0), 400, "bad_request", {"field": "/", "op": 0}, "system"),
        (errors.of_refusal(ErrorCode.BAD_ARGUMENTS, "/k/"), 400, "bad_request", {"field": "/k/"}, "slash"),
        (refusal(ErrorCode.QUOTA_EXCEEDED), 507, "quota_exceeded", KEY, ""),
        (refusal(ErrorCode.QUOTA_EXCEEDED, "max_bytes", 77), 507, "quota_exceeded", limit, "max_bytes.*77"),
        (refusal(ErrorCode.UNIMPLEMENTED), 500, "internal", {}, ""),
    ]


def test_each_error_has_its_status_code_and_fields():
    for error, status, code, fields, pattern in table():
        body = json.loads(error.encoded)["error"]
        assert (error.status, error.code, details(body)) == (status, code, {"code": code, **fields})
        assert re.search(pattern, body["message"]), body
        assert str(error) == body["message"] not in (body["action"], *fields.values())
        assert body["action"].endswith("."), "an action is a sentence"
        assert error.encoded.endswith(b"\n")


def test_the_table_has_every_code_of_the_document():
    codes = DOCUMENT["components"]["schemas"]["ErrorBody"]["properties"]["code"]["enum"]
    assert {row[2] for row in table()} == set(codes)


def test_a_wrong_target_gets_advice_that_fits(api):
    actions = [api.ask(path)[1]["error"]["action"] for path in ("/v1/get/", "/", "/v1/got")]
    assert ["slash" in action for action in actions] == [True, False, False]
    assert "/v1/got" in api.ask("got")[1]["error"]["message"]
    error = api.ask("get", method="PUT")[1]["error"]
    assert ("PUT" in error["message"], "POST, GET" in error["action"]) == (True, True)
