"""Lists every call that the test makes, and why the product's other entry points need none."""

from tests.contract.access import api_calls, client_calls, command_calls, recipe_calls

CALLS = {call.name: call for each in (command_calls, api_calls, client_calls, recipe_calls) for call in each.CALLS}


def _named(prefix, names):
    return [prefix + name for name in names.split()]


#: The entry points that no row of CALLS covers, by the reason.
NOT_CALLED = {
    "writes no znode": [
        *_named("znoded ", "serve proxy init check-config certs pre-stop ls tree get stat du watch locks sessions"),
        *_named("znoded ", "status whoami top transfer-leader rebalance history dump backup"),
        *_named("znoded rollout ", "begin pack plan step"),
        *_named("znoded alarms ", "list clear compare"),
        *_named("znoded tenant ", "list show"),
        *_named("api ", "session_create session_keepalive session_keepalives election_observe watch openapi"),
        *_named("api ", "get get_by_query range range_by_query list list_by_query"),
        *_named("api ", "lock_info lock_info_by_query fence_check fence_check_by_query"),
        *_named("POST /", "znode/counters leader/transfer rebalance/count rebalance/move alarms/clear backup"),
        *_named("znoded.client.Client.", "get range all children watch observe check_fence cached_config discover"),
        *_named("znoded.client.Client.", "session close next_member"),
        *_named("znoded.client.", "CachedConfig.start CachedConfig.close Discovery Held.check Held.wait_until_safe"),
        *_named("znoded.client.", "Session.leave Session.require_own"),
        *_named("znoded.client.Txn.", "get in_session otherwise when_absent when_value when_version"),
        *_named("znoded.client.Txn.", "when_create_revision when_mod_revision"),
        *_named("znoded.recipes.", "CachedConfig.start CachedConfig.close Discovery GuardedTransaction.check"),
        *_named("znoded.recipes.", "FencedElection.leader FencedElection.observe FencedLock.contenders"),
        *_named("znoded.recipes.", "Lease.wait_until_over Lease.wait_until_safe kazoo_client"),
        *_named("znoded.recipes.", "FencedLeader.wait Shards.wait"),
        *_named("znoded.client.", "FencedLeader.wait Shards.wait"),
        *_named("znoded.recipes.Profile.", "get explaining"),
        *_named("znoded.client.Profile.", "get explaining"),
    ],
    "is a value or an error": [
        *_named("znoded.client.", "ApiError Child.of Children Committed ConfigUnavailable Event.of Events ForkError"),
        *_named(
            "znoded.client.", "HandshakeRefused Instance Item.of Leader LockLost Page Progress Standing Unavailable"
        ),
        *_named("znoded.recipes.", "AcquireCancelled AcquireTimeout ConfigUnavailable ForkError Instance Leader"),
        *_named("znoded.recipes.", "LatchConflict LeaseLost SessionTimeoutUnknown Standing ShardsMismatch"),
        "znoded.client.ShardsMismatch",
    ],
    "only sets the value of a znode that exists": [
        "znoded edit",
        "znoded.client.Txn.set",
        "znoded.recipes.GuardedTransaction.set_data",
    ],
    "only sets or deletes an instance's znode; if that is missing, the rows of `Registration.start` apply": [
        *_named("znoded.client.Registration.", "update drain"),
        *_named("znoded.recipes.Registration.", "update drain"),
    ],
    "is the protocol's own delete, with which a program may also remove a policy on purpose": [
        "api delete",
        *_named("znoded.client.", "Client.delete Client.delete_recursive Txn.delete"),
        "znoded.recipes.GuardedTransaction.delete",
    ],
    "only ends a session or deletes its ephemerals; the rows with a lock-delay cover what an expiry leaves": [
        "znoded expire-session",
        "api session_close",
        "POST /sessions/expire",
        *_named("znoded.client.", "Held.release Registration.close Session.close"),
        *_named("znoded.recipes.", "FencedElection.cancel FencedLock.cancel FencedLock.close"),
        *_named("znoded.recipes.", "Lease.release Registration.close"),
        *_named("znoded.recipes.", "FencedLeader.close Shards.close"),
        *_named("znoded.client.", "FencedLeader.close Shards.close"),
    ],
    "is the user's own request for another ACL": ["znoded acl"],
    "only carries other calls, as in every row of the client": ["api multiplex", "znoded.client.Client.call"],
    "only changes the server's own record of the members, or of a tenant's move": [
        *_named("znoded members ", "add remove replace"),
        "znoded tenant forget",
        *_named("POST /", "members tenant-move/thaw tenant-move/forget"),
    ],
    "transfers a whole tree with its ACLs, and chooses none": [
        *_named("znoded ", "restore recover import export"),
        *_named("znoded migrate ", "run status verify cutover retreat follow finish"),
        *_named("POST /migration/", "cutover retreat follow finish freeze thaw"),
        *_named("POST /migration/in-place/", "look board take-ports release-ports stop"),
    ],
}
