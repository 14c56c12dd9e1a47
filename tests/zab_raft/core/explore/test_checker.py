"""The model checker finds planted bugs, visits every state, and cannot pass by accident."""

import copy
import signal
import subprocess
import sys
from dataclasses import replace

import pytest

from tests.layout import ROOT
from tests.methods.mutants.mutant import Mutant
from tests.methods.mutants.planting import planted
from tests.methods.mutants.raft.core import CORE, MUTANTS
from tests.zab_raft.core import history, safety
from tests.zab_raft.core.cell import Cell, describe
from tests.zab_raft.core.explore import starts
from tests.zab_raft.core.explore.__main__ import SEARCHES, run
from tests.zab_raft.core.explore.bounds import Bounds
from tests.zab_raft.core.explore.branches import arcs_of, unrun_branches
from tests.zab_raft.core.explore.search import Counterexample, Explorer, Search, SearchFailed
from tests.zab_raft.core.explore.state_key import LEFT_OUT, state_key
from tests.zab_raft.core.scenario import Scenario, played

pytestmark = pytest.mark.tier("mutants")


BUGS = {mutant.name: mutant for mutant in MUTANTS} | {
    "forgotten-vote": Mutant("forgotten-vote", "raft.py", "self.vote = hard_state.vote", "self.vote = NOBODY"),
    "wrong-data": Mutant(
        "wrong-data",
        "log.py",
        "self.append(entries[position:])",
        "self.append([each._replace(data=b'') for each in entries[position:]])",
    ),
    "typo": Mutant("typo", "leadership.py", "self._tail.free_to(index)", "self._tail.free(index)"),
}


def counterexample(bug, search):
    with planted(CORE.folder, BUGS[bug]), pytest.raises(Counterexample) as found:
        Explorer(SEARCHES[search]).run(samples=2)
    return found.value


@pytest.mark.parametrize(
    ("invariant", "bug", "search"),
    [
        ("one leader per term", "forgotten-vote", "crashed-voter"),
        ("log matching", "wrong-data", "pipeline"),
        ("leader completeness", "entries-of-older-terms-are-committed-by-counting", "figure-8"),
        ("leader completeness", "entries-of-older-terms-are-committed-by-counting", "figure-8-of-five"),
        ("state machine safety", "wrong-data", "learner"),
        ("committed entries are durable at a quorum", "append-response-leaves-before-the-sync", "slow-disks"),
        ("linearizability", "any-asker-confirms-its-read", "deposed-of-five"),
    ],
)
def test_a_search_reaches_the_harm_without_help_from_the_other_invariants(invariant, bug, search, monkeypatch):
    monkeypatch.setattr(safety, "require", lambda holds, name, why: history.require(holds or name != invariant, name))
    assert f"\nviolation: {invariant}: " in counterexample(bug, search).script


@pytest.mark.parametrize(
    ("bug", "search", "last_line"),
    [
        ("heartbeat-commit-is-not-capped-by-the-match", "diverged", "violation: state machine safety"),
        ("heartbeat-response-of-any-term-counts", "stale-responses", "violation: InvariantBroken"),
        ("id-is-used-again", "changes", "violation: "),
        ("matching-entries-are-cut", "pipeline", "violation: "),
        ("joint-configuration-is-never-left", "auto-leave", "violation: liveness"),
    ],
)
def test_a_counterexample_is_a_script_that_fails_only_with_the_bug(bug, search, last_line):
    found = counterexample(bug, search)
    assert str(found).startswith("counterexample")
    assert found.script.splitlines()[-1].startswith(last_line)
    with planted(CORE.folder, BUGS[bug]):
        assert played(found.script) == found.script
    assert "\nviolation: " not in played(found.script)


def test_any_exception_of_the_core_is_a_counterexample():
    assert "AttributeError" in counterexample("typo", "rivals").script


def test_a_counterexample_is_a_shortest_one():
    script = counterexample("two-votes-in-a-term", "crashed-voter").script
    events = [line for line in script.splitlines() if line.startswith(">") and " quiet " not in line][2:]
    assert events == ["> receive 1->3 VoteRequest term=1", "> receive 2->3 VoteRequest term=1"]


def test_the_command_stops_at_a_counterexample(capsys):
    # The pool ends its forks with SIGTERM. With the handler of this process's reactor, they would stay.
    handler = signal.signal(signal.SIGTERM, signal.SIG_DFL)
    try:
        with planted(CORE.folder, BUGS["forgotten-vote"]), pytest.raises(SystemExit, match="1"):
            run(["crashed-voter", "rivals"], jobs=1)
    finally:
        signal.signal(signal.SIGTERM, handler)
    output = capsys.readouterr().out
    assert "counterexample" in output
    assert "rivals" not in output


def test_the_command_runs_the_searches_that_it_is_given():
    command = [sys.executable, "-m", "tests.zab_raft.core.explore", "deposed"]
    output = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout
    assert "reads=2 at 1" in output
    assert "counterexample" not in output


def test_a_search_that_is_cut_off_fails():
    states = Explorer(SEARCHES["deposed"]).run(samples=1).states
    assert Explorer(SEARCHES["deposed"]).run(samples=1, max_states=states).states == states
    with pytest.raises(SearchFailed, match="cut off"):
        Explorer(SEARCHES["deposed"]).run(samples=1, max_states=states - 1)


@pytest.mark.parametrize(
    ("change", "missed"),
    [({"reaches": "failed read, commit"}, "commit"), ({"bounds": Bounds({"reads at 1": 1, "changes": 1})}, "changes")],
)
def test_a_search_that_misses_a_situation_or_a_kind_of_event_fails(change, missed):
    with pytest.raises(SearchFailed, match=f"never reaches: {missed}$"):
        Explorer(replace(SEARCHES["deposed"], **change)).run(samples=1)


def test_bounds_refuse_an_unknown_kind_of_event():
    with pytest.raises(ValueError, match="election"):
        Bounds({"election": 1})


def test_the_caches_and_keys_lose_no_state():
    """A naive search, which plays each run from its start on a whole cluster, finds as many states."""
    start = f"{starts.fresh('1,2')}; check; hold 2; campaign 1"
    seen, runs = set(), [start.split("; ")]
    for commands in runs:
        scenario = Scenario()
        for command in commands:
            scenario.execute(command)
        members = scenario.cell.members.values()
        links = [[describe(each) for each in scenario.cell.transit if each.to == member.id] for member in members]
        may_crash = not any(command.startswith("restart") for command in commands)
        if (key := (*map(state_key, members), *map(tuple, links), scenario.ledger, may_crash)) in seen:
            continue
        seen.add(key)
        events = [f"receive {link[0]}" for link in links if link]
        writes = len(scenario.cell.members[2].writes)
        events += ["sync 2 1"] if writes else []
        events += [f"restart 2 {kept}" for kept in range(writes + 1)] if may_crash else []
        runs += [[*commands, event] for event in events]
    search = Search("naive", start.replace("check; ", ""), Bounds({"crashes at 2": 1}), "commit")
    assert Explorer(search).run(samples=1).states == len(seen) > 20


def leader():
    cell = Cell()
    cell.elect(1)
    return cell.members[1]


def test_a_new_attribute_of_the_core_is_in_the_key():
    member = leader()
    keys = {state_key(member), state_key(copy.deepcopy(member))}
    assert len(keys) == 1
    for value in (0, [1], {1: 2, 3: 4}, {3: 4, 1: 2}, {1}, member.node.raft.log):
        member.node.progress[2].window.novelty = value
        assert state_key(member) not in keys
        keys.add(state_key(member))


def test_a_value_that_the_key_cannot_look_into_is_an_error():
    member = leader()
    member.node.raft.novelty = iter([1])
    with pytest.raises(TypeError, match="list_iterator"):
        state_key(member)


def test_what_the_key_leaves_out_exists():
    member = leader()
    owners = {type(each): each for each in (member, member.node.raft)}
    assert all(hasattr(owners[kind], name) and reason for (kind, name), reason in LEFT_OUT.items())


def test_branches_that_no_search_ran_are_reported():
    explorer = Explorer(SEARCHES["deposed"])
    explorer.run(samples=1)
    total, covered, lines = unrun_branches([arcs_of(explorer.transitions)])
    assert 0 < covered < total
    assert "leadership.py: Leadership.propose is never called" in lines
    assert [line for line in lines if "Leadership.read_index never goes on to `raise Refused" in line]
    assert "leadership.py: Leadership.read_index is never called" not in lines
