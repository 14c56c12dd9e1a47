"""Who may call what, written down a second time, apart from the route table."""

PROBES = {"/healthz", "/readyz", "/cluster/id"}
STATUS = {
    "/metrics",
    "/commands",
    "/commands/*",
    "/proxies",
    "/cluster",
    "/cluster/listeners",
    "/members",
    "/migration",
    "/cells",
    "/cells/*",
}
STATUS |= {"/alarms", "/", "/ui", "/ui/", "/ui/*"}
DOWNLOADS = {"/backup", "/migration/snapshot"}
WILDCARDS = {"/commands/*": "/commands/mntr", "/ui/*": "/ui/app.js", "/cells/*": "/cells/one"}
REFUSALS = {"login_required", "auth_failed", "operator_required"}

OPERATORS = {"superuser", "token", "superuser's certificate"}
CERTIFICATES = {"certificate", "certificate of another CA", "superuser's certificate"}
CALLERS = {"anonymous", "any password", "SASL user", *OPERATORS, *CERTIFICATES}
#: Under each protection: who may use the listener, and whom the client ports serve.
PROTECTIONS = {
    "open": (CALLERS, CALLERS),
    "auth.require": (CALLERS, {"SASL user"}),
    "certificate": (CALLERS, {"certificate"}),
    "admin.require": ({"SASL user", "token"}, CALLERS),
}


def may_call(protection, kind, caller, method, path):
    users, clients = PROTECTIONS[protection]
    is_foreign_token = caller == "token" and kind in ("proxy", "cells")
    if path in PROBES:
        return True
    if caller not in users or (is_foreign_token and protection == "admin.require"):
        return False
    if method == "GET" and path in STATUS:
        return True
    if is_foreign_token:
        return False
    if path == "/ui/api/txn":  # being an operator is not enough
        return caller in clients
    is_for_operators = path in DOWNLOADS if method == "GET" else path not in ("/backup", "/znode/counters")
    return caller in OPERATORS or (caller in clients and not is_for_operators)
