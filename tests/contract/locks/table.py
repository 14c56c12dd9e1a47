"""The libraries' contract as one table: each recipe, in each library, in each situation.

A situation has one or more scenes. A scene is one test: all its scripts, in all libraries, meet one fault side by side.
A cell for which no script runs has its reason in GAPS.
"""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from tests.contract.locks import faults
from tests.contract.locks.libraries.base import (
    COPIES,
    ELECTION,
    GUARDED,
    LEADER_LOOP,
    LOCK,
    LOCKS,
    LONG_S,
    LOOPS,
    READ_LOCK,
    REGISTRATION,
    SHARDS,
)
from tests.contract.locks.libraries.client import Asyncio, Twisted
from tests.contract.locks.libraries.command import LockCommand
from tests.contract.locks.libraries.java import Java
from tests.contract.locks.libraries.plain_http import PlainHttp
from tests.contract.locks.libraries.recipes import Kazoo, KazooFromHosts
from tests.contract.locks.scripts import copies, guarded, leaders, locks, loops, registrations
from tests.contract.locks.shared_servers import SHORT_S

RECIPES = (*LOCKS, GUARDED, *COPIES, REGISTRATION, *LOOPS)
PYTHON = (Kazoo, KazooFromHosts, Asyncio, Twisted, PlainHttp, LockCommand)
LIBRARIES = (*PYTHON, Java)
#: What a script may need beside its recipe. CALLS are repeated calls that raise errors, and a callback.
CALLS, DEADLINES, REFUSALS, CHROOTS = "calls", "deadlines", "refusals", "chroots"
GRACE, RELEASE_AFTER_LOSS = "a grace period", "a release after a loss"


class Script(NamedTuple):
    run: partial
    recipes: tuple[str, ...]
    needs: tuple[str, ...]

    def __str__(self):
        return f"{self.run.func.__name__}({', '.join(map(str, self.run.keywords.values()))})"


class Scene(NamedTuple):
    """`min_timeout_s` lengthens the sessions that a recipe opens by itself."""

    scripts: list[Script]
    fault: Callable = faults.none
    members: int = 1
    min_timeout_s: int = LONG_S


class Gap(NamedTuple):
    """Why these recipes of these libraries are not run: at all, or where a script or a situation has this `need`."""

    libraries: tuple[type, ...]
    recipes: tuple[str, ...]
    need: str | None
    reason: str


def of(recipes):
    """Return a function that lists a script for these recipes: once, or for each value of its one parameter."""

    def scripts(run, *needs, **parameter):
        variants = [{name: value} for name, values in parameter.items() for value in values] or [{}]
        return [Script(partial(run, **each), recipes, needs) for each in variants]

    return scripts


lock, election, transaction = of(LOCKS), of((ELECTION,)), of((GUARDED,))
copy, registration = of(COPIES), of((REGISTRATION,))
loop, shards = of(LOOPS), of((SHARDS,))
TARGETS = ("znode", "session")

#: Whatever happens to the members, all of this goes on when a quorum is back.
GOES_ON = [
    *lock(locks.a_standby_keeps_its_place),
    *election(leaders.an_observer_goes_on),
    *transaction(guarded.a_commit_tells_the_truth_and_the_next_works),
    *copy(copies.a_copy_goes_on),
    *registration(registrations.an_instance_stays_listed),
    *registration(registrations.equal_entries_are_one_instance),
    *loop(loops.no_task_is_interrupted),
]
STEPS_COMPLETE = [
    *lock(locks.a_step_completes, step=locks.STEPS),
    *registration(registrations.a_close_completes),
    *registration(registrations.an_update_completes),
    *registration(registrations.a_drain_completes),
    *loop(loops.a_close_completes),
]

# fmt: off
TABLE = {
    "failover": {
        "clients": Scene(GOES_ON, faults.failover, 3),
        "steps": Scene(STEPS_COMPLETE, faults.failover, 3),
        "holders": Scene(lock(locks.a_holder_keeps_its_token), faults.failover, 3, SHORT_S),
    },
    "planned restart": {
        "clients": Scene(GOES_ON, faults.planned_restart, 3),
        "steps": Scene(STEPS_COMPLETE, faults.planned_restart, 3),
    },
    "outage": {
        "steps": Scene(
            lock(locks.a_step_in_an_outage_leaves_the_lock_held_or_free, step=locks.STEPS), faults.outage, 3
        ),
        "clients": Scene([
            *GOES_ON,
            *lock(locks.a_deadline_is_kept, DEADLINES, begins=("before", "within")),
            *copy(copies.a_copy_reports_an_outage_and_keeps_its_value),
            *copy(copies.a_start_in_an_outage_takes_the_saved_value_or_raises),
            *registration(registrations.a_start_in_an_outage_returns_and_registers_later),
            *registration(registrations.a_close_completes),
            *loop(loops.a_start_in_an_outage_returns_and_serves_later),
            *loop(loops.a_close_completes),
        ], faults.long_outage, 3),
        "holders": Scene([
            *lock(locks.a_holder_with_grace_outlasts_the_timeout, GRACE),
            *lock(locks.a_holder_is_lost_when_its_time_is_over),
            *lock(locks.a_holder_is_lost_when_its_time_is_over, GRACE, grace_s=[locks.SHORT_GRACE_S]),
            *transaction(guarded.a_commit_does_not_wait_beyond_the_loss, is_cut_off=(False, True)),
            *loop(loops.tasks_with_grace_outlast_the_timeout, GRACE),
            *loop(loops.tasks_stop_when_their_time_is_over_and_begin_again),
        ], faults.long_outage, 3, SHORT_S),
        "lock-delay": Scene([
            *of((LOCK,))(locks.a_lost_lock_keeps_its_delay),
            *of((LOCK,))(locks.a_lost_lock_keeps_its_delay, GRACE, grace_s=[locks.SHORT_GRACE_S]),
            *lock(locks.a_release_ends_the_delay, RELEASE_AFTER_LOSS, grace_s=[None, locks.SHORT_GRACE_S]),
        ], faults.long_outage, 3, SHORT_S),
    },
    "expiry": {
        "operator": Scene([
            *lock(locks.a_holder_learns_that_an_operator_has_cancelled_it, target=TARGETS),
            *lock(locks.work_is_told_to_stop_and_can_queue_again, CALLS, target=TARGETS),
            *transaction(guarded.a_cancelled_holder_cannot_write, target=TARGETS),
            *registration(registrations.an_instance_returns_after_an_operator_has_expired_it),
            *loop(loops.tasks_begin_again_after_each_of_several_losses, target=TARGETS),
        ], members=3, min_timeout_s=SHORT_S),
        "silence": Scene([
            *lock(locks.a_silent_holder_pauses_before_the_next_begins),
            *lock(locks.a_silent_holder_pauses_before_the_next_begins, GRACE, grace_s=[LONG_S]),
            *election(leaders.an_observer_outlives_its_session),
            *copy(copies.a_copy_outlives_its_session),
            *registration(registrations.an_instance_outlives_its_session),
            *loop(loops.a_silent_worker_is_replaced_and_returns),
        ], members=3, min_timeout_s=SHORT_S),
    },
    "lost reply": {
        "steps": Scene([
            *lock(locks.a_step_completes_without_its_reply, step=locks.STEPS),
            *lock(locks.a_step_is_cancelled_after_it_took_effect, step=locks.STEPS),
        ], members=3),
        "each": Scene([
            *lock(locks.an_acquire_survives_the_loss_of_each_reply, CALLS),
            *lock(locks.a_release_survives_the_loss_of_each_reply, CALLS),
            *election(leaders.an_observer_survives_the_loss_of_each_reply),
            *transaction(guarded.a_commit_tells_the_truth_whichever_reply_is_lost),
            *copy(copies.a_start_survives_the_loss_of_each_reply),
            *copy(copies.a_change_survives_the_loss_of_each_reply),
            *registration(registrations.a_start_survives_the_loss_of_each_reply),
            *registration(registrations.a_close_survives_the_loss_of_each_reply),
            *registration(registrations.a_change_survives_the_loss_of_each_reply),
            *loop(loops.a_start_survives_the_loss_of_each_reply),
            *loop(loops.a_close_survives_the_loss_of_each_reply),
        ]),
        "then an outage": Scene(
            lock(locks.an_acquire_that_fails_after_any_lost_reply_leaves_nothing, DEADLINES, outage_after=range(5))
        ),
    },
    "refused login": {
        "clients": Scene([
            *lock(locks.an_acquire_names_a_refused_login, CALLS, REFUSALS),
            *election(leaders.a_refused_login_is_not_an_empty_election),
            *copy(copies.a_refused_login_replaces_no_value),
            *registration(registrations.a_registration_names_a_refused_login),
            *loop(loops.a_start_names_a_refused_login, REFUSALS),
        ], faults.required_login),
    },
    "changed ACL": {
        "steps": Scene([
            *lock(locks.a_refused_step_leaves_the_lock_held_or_free, REFUSALS, step=locks.STEPS[:1]),
            *lock(locks.a_refused_step_leaves_the_lock_held_or_free, step=locks.STEPS[1:]),
        ], members=3),
        "refusals": Scene([
            *lock(locks.an_acquire_names_an_acl, CALLS, REFUSALS),
            *election(leaders.an_acl_is_not_an_empty_election),
            *transaction(guarded.a_refused_commit_is_no_loss),
            *copy(copies.an_acl_replaces_no_value),
            *registration(registrations.a_start_names_an_acl),
            *loop(loops.a_start_names_an_acl, REFUSALS),
        ]),
        "holders": Scene(loop(loops.a_worker_queues_again_when_an_acl_allows_it), min_timeout_s=SHORT_S),
        "hidden changes": Scene([
            *lock(locks.a_waiter_notices_a_release_that_an_acl_hid, CALLS),
            *election(leaders.an_observer_notices_a_change_that_an_acl_hid),
            *copy(copies.a_copy_notices_a_change_that_an_acl_hid, changes_again=(False, True)),
            *registration(registrations.an_instance_returns_after_an_acl_hid_its_deletion),
            *loop(loops.a_worker_notices_a_leave_that_an_acl_hid),
        ]),
    },
    "missing chroot": {
        "clients": Scene([
            *lock(locks.an_acquire_names_a_missing_chroot, CHROOTS, CALLS, REFUSALS),
            *election(leaders.a_missing_chroot_is_not_an_empty_election, CHROOTS),
            *copy(copies.a_missing_chroot_replaces_no_value, CHROOTS),
            *registration(registrations.a_start_names_a_missing_chroot, CHROOTS),
            *loop(loops.a_start_names_a_missing_chroot, CHROOTS, REFUSALS),
        ]),
    },
    "emptied server": {
        "clients": Scene([
            *lock(locks.a_holder_is_lost_with_the_data, CALLS),
            *lock(locks.a_waiter_ends_its_wait_at_an_emptied_server, CALLS),
            *election(leaders.an_observer_finds_the_leader_of_an_emptied_server),
            *transaction(guarded.a_holder_cannot_write_to_an_emptied_server),
            *copy(copies.a_copy_follows_an_emptied_server),
            *registration(registrations.an_instance_returns_to_an_emptied_server),
            *loop(loops.a_worker_returns_to_an_emptied_server),
        ], faults.emptied_server, min_timeout_s=SHORT_S),
    },
    "quick changes": {
        "clients": Scene([
            *lock(locks.quick_turns_never_overlap, CALLS),
            *election(leaders.an_observer_ends_at_the_last_of_quick_leaders),
            *election(leaders.a_candidate_is_shown_with_its_epoch),
            *transaction(guarded.a_released_lease_cannot_write),
            *copy(copies.quick_changes_cost_what_changed),
            *registration(registrations.an_instance_follows_quick_deletions_and_restarts),
            *loop(loops.quick_joins_and_leaves_end_in_balance),
            *loop(loops.a_task_that_raises_is_tried_again),
            *loop(loops.a_lock_is_kept_until_its_task_has_ended),
            *shards(loops.another_set_is_refused),
            *shards(loops.a_worker_ends_when_the_set_changes),
        ]),
    },
}
# fmt: on

NO_LIBRARY = (PlainHttp, LockCommand)
GAPS = (
    Gap((Java,), (READ_LOCK, *COPIES, REGISTRATION), None, "Curator's own recipes serve"),
    Gap((Java,), RECIPES, GRACE, "Curator gives a session up after one timeout"),
    Gap((Java,), RECIPES, RELEASE_AFTER_LOSS, "the session that Curator gave up expires, with the whole delay"),
    Gap((Java,), (ELECTION,), DEADLINES, "FencedLeader campaigns on a thread of its own until it is closed"),
    Gap((Java,), (ELECTION, LEADER_LOOP), REFUSALS, "FencedLeader logs a failed campaign, and queues again"),
    Gap((Asyncio, Twisted, PlainHttp), RECIPES, CHROOTS, "the HTTP API has no chroot"),
    Gap(NO_LIBRARY, RECIPES[1:], None, "it takes part only as the holder of an exclusive lock"),
    Gap(NO_LIBRARY, (LOCK,), CALLS, "it has no calls and callbacks; tests/api and tests/cli/lock check its errors"),
    Gap(NO_LIBRARY, (LOCK,), DEADLINES, "it has no calls; tests/api and tests/cli/lock check its timeouts"),
    Gap(NO_LIBRARY, (LOCK,), RELEASE_AFTER_LOSS, "it waits for the whole delay"),
    Gap(LIBRARIES, (GUARDED,), "refused login", "it needs a lease, which the lock's cell shows to be refused"),
    Gap(LIBRARIES, (GUARDED,), "missing chroot", "it needs a lease, which the lock's cell shows to be refused"),
)


def gaps(library, recipe, needs):
    return [gap for gap in GAPS if library in gap.libraries and recipe in gap.recipes and gap.need in (None, *needs)]


def cases(scene, libraries):
    """Return the (script, recipe, library) that a scene runs."""
    return [
        (script, recipe, library)
        for script in scene.scripts
        for recipe in script.recipes
        for library in libraries
        if not gaps(library, recipe, script.needs)
    ]
