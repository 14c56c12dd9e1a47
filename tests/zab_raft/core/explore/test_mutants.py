"""The small searches find a counterexample for every mutant of the core, except those that are listed with a reason."""

import pytest

from tests.methods.mutants.planting import planted
from tests.methods.mutants.raft.core import CORE
from tests.methods.mutants.targets import TARGETS
from tests.zab_raft.core.explore.search import Counterexample, Explorer, SearchFailed
from tests.zab_raft.core.explore.searches import SMALL

NOT_FOUND = {
    "it takes a disk that loses synced data or is rolled back, which is beyond the bounds": """
        floor-excuses-any-lost-tail lost-tail-is-passed-over known-commit-is-ignored deposed-leader-is-followed
        conflict-is-ignored
    """,
    "it removes an assertion or a second guard, which only another bug or a wrong driver would meet": """
        committed-entries-may-be-replaced two-open-changes-are-not-noticed writes-are-reported-out-of-order
        a-failed-member-goes-on snapshot-without-the-receiver-is-installed change-before-a-commit-in-the-own-term
        vote-request-leaves-when-its-sender-stands-no-more
    """,
    "it only changes who campaigns or steps down, and when: a leader still needs a quorum of real votes": """
        vote-response-of-any-term-counts granted-pre-vote-of-any-term-counts last-vote-counts
        pre-vote-answers-count-as-votes union-majority-is-active learner-counts-as-active
        learner-is-handed-the-leadership votes-while-the-leader-is-heard transfer-does-not-override-the-lease
        pre-vote-of-a-lower-term-is-not-answered who-cannot-store-its-vote-goes-from-term-to-term
        a-candidate-waits-from-before-it-asked pre-vote-is-granted-behind-a-vote pre-vote-waits-for-the-disk
        only-a-new-term-is-waited-for leader-whose-snapshots-fail-stays back-off-never-ends
        new-leader-checks-nothing-for-long transfer-timeout-shrinks new-leader-gives-no-time no-pre-vote
        pre-vote-raises-the-term leader-without-a-quorum-goes-on proposals-during-a-transfer timeout-now-from-anybody
        removed-member-is-heard votes-tell-nothing-of-the-commit rejections-tell-nothing-of-the-commit
        new-member-costs-the-quorum pre-vote-is-granted-during-the-back-off pace-never-fades old-pause-counts
        transfer-ignores-slow-disks late-vote-is-lost elections-do-not-back-off partner-never-learns-of-its-promotion
    """,
    "it only costs time, messages or memory": """
        applied-entries-have-no-limit snapshot-from-before-the-log-is-sent no-append-after-a-heartbeat-for-the-commit
        commit-is-never-told a-probe-is-taken-for-a-commit-notice a-read-waits-for-a-delayed-notice
        the-notice-of-a-change-is-delayed snapshot-progress-is-no-sign-of-life snapshot-ends-only-at-its-own-index
        stale-rejection-counts tail-has-no-limit applying-has-no-limit window-has-no-limit
        apply-runs-ahead-without-a-bound apply-waits-for-the-own-disk log-is-not-read-from-disk
        unreadable-entry-is-tried-for-ever log-is-kept-for-an-idle-member
    """,
}
EXCUSED = {name for names in NOT_FOUND.values() for name in names.split()}
OF_THE_CORE = {
    mutant.name: (target.folder, mutant)
    for target in TARGETS
    for mutant in target.mutants
    if f"{target.folder}/{mutant.file}".startswith(f"{CORE.folder}/")
}


def test_the_excused_mutants_exist():
    assert OF_THE_CORE.keys() > EXCUSED


@pytest.mark.tier("mutants")
@pytest.mark.parametrize("name", sorted(OF_THE_CORE.keys() - EXCUSED))
def test_a_search_finds_a_counterexample(name):
    with planted(*OF_THE_CORE[name]):
        assert any(map(finds_counterexample, SMALL))


def finds_counterexample(search):
    try:
        Explorer(search).run(samples=2)
    except SearchFailed as failure:
        return isinstance(failure, Counterexample)
    return False
