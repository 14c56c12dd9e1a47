"""The operator's steps when the cluster is not ready for them, or changes while they run, and their figures."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.task import Clock

from tests.admin.harness import SUPER, Admin
from tests.jute.factory import i4
from tests.migrate import zookeeper_files as files
from tests.migrate.checks.states import failed_checks
from tests.migrate.scripted import CLIENT_PORT, LEADER, Migrating
from tests.tree.following import OLD
from znoded.common.feature_level import Level
from znoded.common.lock_queue import MAX_DELAY_MS
from znoded.config import parse
from znoded.config.old_ensemble import OldEnsemble, OldServer
from znoded.jute.ops import Op
from znoded.migrate.checks.behaviour import Behaviour
from znoded.migrate.checks.named import Check
from znoded.migrate.checks.old_ports import WATCH_S
from znoded.migrate.checks.probe import Finding, PortState, Prober
from znoded.migrate.live import control, link
from znoded.migrate.live.control import DIGEST_CHECK_S, Control, OutcomeUnknown, StepRefused
from znoded.migrate.live.routes import Migration
from znoded.tree.migration.commands import set_board
from znoded.tree.migration.state import Board, Phase

ALL = set(Check)


def refusal(cell, step, *meanwhile):
    with pytest.raises(StepRefused) as raised:
        cell.step(step, *meanwhile)
    return str(raised.value)


def outcome_after(cell, step, seconds):
    """Return the error of a step that ends after this time without a commit, and not before."""
    errors = []
    Deferred.fromCoroutine(step).addErrback(errors.append)
    cell.clock.advance(seconds - 0.1)
    assert not errors
    cell.clock.advance(0.2)
    return errors[0].value


def overtake(cell):
    """Propose a command that voids the decision behind it."""
    board = cell.migration.board
    cell.replica.propose([set_board(0, Board(board.version + 1, not board.is_undoing))])


def control_of(cell, follower=None, clock=None, offload=maybeDeferred, **more):
    parts = cell.member.state, cell.member.availability, cell.replica
    return Control(
        *parts,
        notes=[],
        reactor=clock or cell.clock,
        follower=follower,
        connect=cell.follower.connect,
        offload=offload,
        **more,
    )


def lose_a_write(cell):
    cell.state.nodes[b"/a"] = i4(1) + b"!" + cell.state.nodes[b"/a"][4:]
    cell.inform(files.create(b"/b"))


def test_a_step_of_another_phase_is_refused_with_the_name_of_the_present_one(cell):
    allowed = {
        Phase.FOLLOWING: {"verify", "cutover", "retreat", "follow"},
        Phase.DIVERGED: {"cutover", "follow"},
        Phase.OWN: {"finish", "freeze"},
        Phase.FROZEN: {"thaw", "freeze"},
    }
    steps = set().union(*allowed.values())
    for cell.migration.phase, own in allowed.items():
        for name in steps - own:
            assert f"phase {cell.migration.phase.name.lower()}" in refusal(cell, getattr(cell.control, name)())
    cell.tree.migration = None
    assert all(refusal(cell, getattr(cell.control, name)()) for name in steps - {"freeze"})
    assert cell.replica.collected == []


def test_a_verification_needs_the_tree_and_a_retreat_an_address():
    cell = Migrating(OldEnsemble((OldServer(12, LEADER),)))
    assert "tree" in refusal(cell, cell.control.verify())
    assert "migrate.zoo_cfg" in refusal(cell.snap(), cell.control.retreat(ALL))


def test_nothing_is_proposed_by_a_member_that_may_be_behind(own):
    replica, availability = own.replica, own.member.availability
    own.control.stop()
    availability.serving = False
    assert all(refusal(own, step()) for step in (own.control.status, own.control.finish, own.control.freeze))
    availability.serving, replica.standalone, replica.reaches_leader = True, False, False
    replica.confirm_reads = lambda then: then(False)
    assert refusal(own, own.control.finish())
    replica.confirm_reads = lambda _then: None
    assert (type(outcome_after(own, own.control.finish(), 20)), replica.collected) == (StepRefused, [])
    replica.confirm_reads = lambda then: own.clock.callLater(0.2, then, True)
    assert (own.step(own.control.finish()), own.migration) == ({"waived_checks": {}}, None)


def test_a_step_that_the_log_refuses_is_told_from_one_that_may_still_take_effect(own):
    admin = Admin(Migration(own.control), settle=lambda: own.clock.advance(21))
    for own.replica.writable, code in [(False, "conflict"), (True, "outcome_unknown")]:
        answer = admin.text("/migration/finish", method="POST", user=SUPER)[1]
        assert (code in answer, "failed_checks" in answer) == (True, False)
    error = outcome_after(own, own.control.finish(), 20)
    assert (type(error), "20 s" in str(error)) == (OutcomeUnknown, True)


def test_a_step_that_is_overtaken_does_not_report_success(cell):
    for name in ("retreat", "follow", "cutover", "freeze", "thaw", "finish"):
        step, before = getattr(cell.control, name), (cell.migration.phase, cell.migration.own_config)
        overtake(cell)
        assert ("undo" in refusal(cell, step(waive=ALL), cell.answer)) == (name == "cutover")
        assert (cell.migration.phase, cell.migration.own_config) == before
        cell.step(step(force=True) if name == "cutover" else step(waive=ALL), cell.answer)
    assert cell.migration is None


@pytest.mark.parametrize("waive", [(), ALL - {Check.SESSIONS}])
@pytest.mark.parametrize("way_out", [{"force": True}, {"waive": {Check.SESSIONS}}])
def test_a_session_that_opens_at_zookeeper_before_the_marker_calls_the_cutover_off(cell, waive, way_out):
    def open_a_session():
        if cell.migration.is_holding:
            cell.inform((Op.CREATE_SESSION, i4(10_000)), cxid=0)
            cell.answer()

    assert "session" in refusal(cell, cell.control.cutover(waive=waive), open_a_session)
    began_s = cell.clock.seconds()
    answer = cell.step(cell.control.cutover(**way_out), cell.answer)
    assert list(answer.pop("waived_checks")) == [each.label for each in way_out.get("waive", ())]
    checks_ms = round((cell.clock.seconds() - began_s) * 1000) - answer.pop("took_ms")
    assert checks_ms == 0 if "force" in way_out else checks_ms > 0
    assert answer == {"zxid": cell.tree.zxid}


def test_force_ends_a_cutover_whose_marker_does_not_come(cell):
    first = Deferred.fromCoroutine(cell.control.cutover())
    cell.run(200)
    assert cell.migration.is_holding
    cell.step(cell.control.cutover(force=True))
    assert (cell.migration.phase, first.called) == (Phase.OWN, True)


def test_a_freeze_waits_for_lock_delays_and_needs_a_tree_that_can_be_exported(own, monkeypatch):
    own.control.stop()
    level, own.tree.level = own.tree.level, Level.ONE_ENGINE - 1
    assert "feature level 2" in refusal(own, own.control.freeze())
    own.tree.level = Level.ONE_ENGINE
    with monkeypatch.context() as patch:
        patch.setattr(control, "why_not_exportable", lambda _tree: "a move is under way")
        assert refusal(own, own.control.freeze()) == "a move is under way"
    own.tree.level, kept = level, dict.fromkeys([b"/x", b"/y"])
    monkeypatch.setattr("znoded.tree.lock_delay.Delays.expired", lambda *_: [])
    own.tree.kept.update(kept)
    error = outcome_after(own, own.control.freeze(), MAX_DELAY_MS / 1000 + 20)
    assert (type(error), " 2 " in str(error), own.replica.collected) == (StepRefused, True, [])
    own.tree.kept.clear()
    own.clock.callLater(0, own.tree.kept.update, kept)
    assert (bool(refusal(own, own.control.freeze())), own.migration.phase) == (True, Phase.OWN)


@pytest.mark.parametrize("meanwhile", ["retreat", "retreat and follow", "undo", "cutover"])
def test_a_retreat_with_slow_checks_does_not_act_on_a_cluster_that_changed_meanwhile(cell, monkeypatch, meanwhile):
    checked, outcomes, pass_checks = Deferred(), [], cell.control._pass_checks

    async def slow_checks(*arguments):
        result = await pass_checks(*arguments)
        await checked
        return result

    with monkeypatch.context() as patch:
        patch.setattr(cell.control, "_pass_checks", slow_checks)
        Deferred.fromCoroutine(cell.control.retreat(ALL)).addBoth(outcomes.append)
    if meanwhile == "undo":
        overtake(cell)
    elif meanwhile == "cutover":
        cell.step(cell.control.cutover(force=True), cell.answer)
    else:
        cell.step(cell.control.retreat(ALL))
    if meanwhile == "retreat and follow":
        cell.step(cell.control.follow())
    cell.run(200)
    before = cell.migration.generation, cell.migration.own_config
    checked.callback(None)
    cell.run(200)
    assert (cell.migration.generation, cell.migration.own_config) == before
    assert (outcomes[0].type, "changed during the checks" in str(outcomes[0].value)) == (StepRefused, True)


@pytest.mark.parametrize("meanwhile", ["freeze", "freeze and thaw", "undo called off"])
def test_a_freeze_with_slow_checks_does_not_stop_writes_that_were_resumed_meanwhile(own, monkeypatch, meanwhile):
    checked, outcomes, pass_checks = Deferred(), [], own.control._pass_checks

    async def slow_checks(*arguments):
        await checked
        return await pass_checks(*arguments)

    with monkeypatch.context() as patch:
        patch.setattr(own.control, "_pass_checks", slow_checks)
        Deferred.fromCoroutine(own.control.freeze()).addBoth(outcomes.append)
    if meanwhile == "undo called off":
        overtake(own)
    else:
        own.step(own.control.freeze())
    if meanwhile == "freeze and thaw":
        own.step(own.control.thaw())
    own.run()
    checked.callback(None)
    for _ in range(20):
        own.run()
        own.clock.advance(control.POLL_S)
    if meanwhile == "freeze":
        assert (outcomes[0]["zxid"], own.migration.phase) == (own.tree.zxid, Phase.FROZEN)
    else:
        assert (outcomes[0].type, own.migration.phase) == (StepRefused, Phase.OWN)


def test_a_cluster_without_a_migration_is_frozen_exported_and_thawed(cell):
    cell.client()
    cell.step(cell.control.cutover(), cell.answer)
    cell.step(cell.control.finish())
    plain = control_of(cell)
    assert [len(cell.step(each.status()).warnings) for each in (plain, cell.control)] == [0, 1]
    cell.replica.term = 2
    cell.replica.propose(cell.replica.application.leader.lead(2))
    assert (bool(refusal(cell, plain.freeze())), list(plain.metrics())) == (True, [])
    answer, zxid = cell.step(plain.freeze()), cell.tree.zxid
    assert answer | {"zxid": zxid, "znodes": 5, "sessions": 1, "follows": False, "waived_checks": {}} == answer
    assert cell.step(cell.control.freeze()) == answer | {"follows": True}
    assert [each.value for each in plain.metrics()] == [0, 0, 1, 0, 0, 0, 0, 0, 0]
    admin = Admin(Migration(plain), clock=cell.clock, settle=cell.run)
    assert admin.ask(f"/migration/snapshot?zxid={zxid}", user=SUPER).read() == b"".join(plain.snapshot(zxid))
    with pytest.raises(StepRefused, match=hex(zxid - 1)):
        next(plain.snapshot(zxid - 1))
    assert (cell.step(plain.thaw())["zxid"], cell.migration) == (cell.tree.zxid, None)
    with pytest.raises(StepRefused):
        next(plain.snapshot(cell.tree.zxid))


def test_the_metrics_count_links_lag_and_alarms(cell, monkeypatch):
    def metrics():
        return {
            each.name + str(dict(each.labels).get("phase", "")): each.value
            for each in cell.control.metrics()
            if each.value
        }

    cell.hang_up()
    assert metrics() == {"migration_phasefollowing": 1, "migration_links": 1}
    cell.snap().step(cell.control.cutover(), cell.answer)
    cell.open.add(CLIENT_PORT)
    cell.clock.pump([WATCH_S / 2] * 16)
    for number in range(7):
        monkeypatch.setattr(link, "MAX_PROPOSED_BYTES", 1_000 * (number < 3))
        cell.inform(files.create(b"/%d" % number))
    expected = {"phaseown": 1, "link_up": 1, "links": 2, "stray_writes": 3, "lag_txns": 4, "old_ports_open": 1}
    assert [each.unit for each in cell.control.metrics()] == [*[""] * 5, "writes", "ports", "txns", "links"]
    assert metrics() == {f"migration_{name}": value for name, value in expected.items()}


def test_a_caller_without_a_login_learns_only_which_checks_have_failed(cell):
    lose_a_write(cell)
    shown, hidden = cell.step(cell.control.status()), cell.step(cell.control.status(None))
    assert (list(hidden.failed_checks), "'/a'" in str(shown), "'/a'" in str(hidden)) == (["digest"], True, False)
    assert "logged in" in hidden.blockers[0]
    cell.inform((Op.CREATE_SESSION, i4(10_000)), cxid=0)
    shown, hidden = cell.step(cell.control.status()), cell.step(cell.control.status(None))
    assert (len(shown.stragglers), hidden.stragglers, list(shown.failed_checks)) == (1, [], ["sessions"])


def test_only_a_leader_that_follows_compares_digests_and_less_often_for_a_large_tree(cell, monkeypatch, levels_of):
    monkeypatch.setattr(control, "DIGEST_ZNODES_PER_S", len(cell.tree.nodes) / 45)
    cell.clock.advance(DIGEST_CHECK_S)
    lose_a_write(cell)
    cell.clock.advance(DIGEST_CHECK_S)
    assert cell.snapshots_fetched == 0
    cell.follower.stop()
    logged = levels_of("migration:")
    for change in [
        (cell.replica, "leads", False),
        (cell.migration, "is_up", False),
        (cell.migration, "phase", Phase.OWN),
        (cell.migration, "digest", None),
        (cell.tree, "migration", None),
    ]:
        with monkeypatch.context() as patch:
            patch.setattr(*change)
            cell.clock.advance(DIGEST_CHECK_S)
        assert (cell.snapshots_fetched, cell.replica.collected, levels_of("migration:")) == (0, [], logged)
    cell.clock.advance(DIGEST_CHECK_S)
    assert (levels_of("'/a'"), "critical" in levels_of()) == (["warn"], False)


def test_a_stop_leaves_no_timer(cell):
    cell.control.stop()
    for follower in (None, cell.follower):
        each = control_of(cell, follower, clock := Clock())
        each.start()
        assert bool(clock.getDelayedCalls()) == bool(follower)
        each.stop()
        assert (clock.getDelayedCalls(), cell.parts.migration.follower) == ([], None)


def test_a_discard_reports_success_only_if_the_tree_was_dropped(cell):
    overtake(cell)
    assert (bool(refusal(cell, cell.control.follow(discard=True))), cell.migration.has_whole_tree) == (True, True)
    assert (cell.step(cell.control.follow(discard=True)), cell.migration.has_whole_tree) == (
        {"waived_checks": {}},
        False,
    )
    slow_clock, answers = Clock(), []
    slow = control_of(cell.snap(), clock=slow_clock)
    Deferred.fromCoroutine(slow.follow(discard=True)).addBoth(answers.append)
    cell.commit_all()
    cell.snap()
    slow_clock.advance(1)  # it looks only when the new tree is there
    assert answers == [{"waived_checks": {}}]


def test_a_verification_has_what_the_old_ports_show_and_the_cutover_remembers_it(cell, monkeypatch):
    class OldPort(Prober):
        async def identify(self, _address):
            return Finding(PortState.ZOOKEEPER, "is open", is_tls=True)

        async def clients_at(self, _address):
            return {OLD: "10.0.0.9:50000"}

    async def try_port(_prober, address, is_tls, _config):
        assert (address, is_tls) == (CLIENT_PORT, True)
        return Behaviour(requires_login=True, words={"srvr": False})

    monkeypatch.setattr(control, "probe_behaviour", try_port)
    cell.client()
    cell.inform((Op.CREATE_SESSION, i4(10_000)), cxid=0)
    cell.replica.membership = SimpleNamespace(members={7: SimpleNamespace(number=107)})
    probing = control_of(cell, cell.follower, prober=OldPort(cell.clock, cell.follower.connect))
    verdict = cell.step(probing.verify())
    assert ([each.check for each in verdict.problems], "srvr" in str(verdict.notes)) == (
        [Check.LOGINS, Check.MEMBERS],
        True,
    )
    assert verdict.rehearsal["clients_by_address"] == {"127.0.0.1": 1, "10.0.0.9": 1}
    with pytest.raises(StepRefused) as raised:
        cell.step(probing.cutover(waive=ALL - {Check.LOGINS}))
    assert CLIENT_PORT in raised.value.failed_checks["logins"][0]


def test_a_cutover_compares_the_trees_and_its_waivers_are_logged(cell, levels_of):
    lose_a_write(cell)
    admin = Admin(Migration(cell.control), settle=lambda: [cell.answer() or cell.run() for _ in range(3)])
    for body, code in [(b'{"waive": [7]}', 400), (b"[]", 400), (b"", 409), (b'{"waive": ["digest"]}', 200)]:
        status, text = admin.text("/migration/cutover", method="POST", body=body, user=SUPER)
        assert (status, "'/a'" in text) == (code, code != 400)
    assert levels_of("migration: cutover") == levels_of("cutover", "['digest']") == ["info"]


def test_another_thread_gets_a_tree_that_later_writes_do_not_change(cell):
    def offload(job):
        trees.extend(each for each in job.args if isinstance(each, type(cell.tree)))
        return maybeDeferred(job)

    trees, threaded = [], control_of(cell, cell.follower, offload=offload)
    cell.step(threaded.cutover(), cell.answer)
    cell.step(threaded.freeze())
    assert {each.nodes is cell.tree.nodes for each in trees} == {False}


def test_a_caller_whom_the_client_ports_would_refuse_gets_a_status_without_paths(cell):
    lose_a_write(cell)
    admin = Admin(Migration(cell.control), config=parse({"auth": {"require": ["digest"]}}), settle=cell.run)
    status, answer = admin.json("/migration")
    assert (status, list(answer["failed_checks"]), "'/a'" in str(answer)) == (200, ["digest"], False)


def test_a_member_whose_settings_are_unknown_blocks_the_cutover_with_the_reason(cell):
    [text] = cell.step(control_of(cell).status()).failed_checks["settings"]
    assert f"member {cell.member.config.member} has no [migrate]" in text


def test_a_half_loaded_tree_is_neither_verified_nor_taken_over(cell):
    cell.migration.is_loading = True
    for step in (cell.control.verify(), cell.control.cutover(waive=ALL), cell.control.cutover(force=True)):
        assert "tree" in refusal(cell, step)


def test_the_trees_are_compared_again_after_a_verification_and_beside_other_waivers(cell):
    assert cell.step(cell.control.verify()).problems == []
    lose_a_write(cell)
    assert failed_checks(cell, cell.control.cutover(waive=ALL - {Check.DIGEST})) == {"digest"}
    admin = Admin(Migration(cell.control), settle=cell.run)
    for waived, count in [("old-servers", 1), ("digest", 0)]:
        assert len(admin.json(f"/migration/verify?waive={waived}")[1]["problems"]) == count


def test_a_port_that_opens_during_the_comparison_blocks_the_cutover(cell):
    def offload(job):
        cell.open.add(CLIENT_PORT)
        return maybeDeferred(job)

    assert failed_checks(cell, control_of(cell, cell.follower, offload=offload).cutover()) == {"ports-closed"}


def test_checks_that_began_before_a_new_link_do_not_allow_the_cutover(cell):
    comparing, errors = Deferred(), []
    jobs = [comparing]
    slow = control_of(
        cell, cell.follower, offload=lambda job: jobs.pop().addCallback(lambda _: job()) if jobs else maybeDeferred(job)
    )
    Deferred.fromCoroutine(slow.cutover()).addErrback(lambda failure: errors.append(failure.type))
    cell.elect()
    cell.snap()
    comparing.callback(None)
    cell.run()
    cell.answer()
    assert (errors, cell.migration.phase) == ([StepRefused], Phase.FOLLOWING)


def test_a_download_that_has_begun_ends_at_a_thaw(own):
    chunks = own.control.snapshot(own.step(own.control.freeze())["zxid"])
    assert next(chunks)
    own.step(own.control.thaw())
    with pytest.raises(StepRefused):
        next(chunks)
