"""Named checks: each blocks its step, and a waiver lets the step pass that check alone."""

from __future__ import annotations

import json

import pytest

from tests.admin.harness import SUPER, Admin
from tests.jute.factory import i4
from tests.migrate import zookeeper_files as files
from tests.migrate.checks.states import failed_checks
from tests.migrate.scripted import CLIENT_PORT, Migrating
from tests.support.naming import Naming
from znoded.jute.ops import Op
from znoded.migrate.checks.named import CHECKS, Check, UnknownCheck, checks_named, judge, lines_of
from znoded.migrate.live.control import StepRefused
from znoded.migrate.live.routes import Migration
from znoded.tree.migration.state import Phase


@pytest.fixture
def cluster():
    migrating = Migrating().snap()
    migrating.inform(files.create(b"/a"))
    return migrating


def test_a_waiver_passes_one_check_and_no_other(cluster):
    cluster.inform((Op.CREATE_SESSION, i4(10_000)), cxid=0)
    cluster.open.add(CLIENT_PORT)
    assert failed_checks(cluster, cluster.control.cutover()) == {"sessions", "ports-closed"}
    assert failed_checks(cluster, cluster.control.cutover(waive={Check.SESSIONS})) == {"ports-closed"}
    cluster.open.remove(CLIENT_PORT)
    body = cluster.step(cluster.control.cutover(waive={Check.SESSIONS}), cluster.answer)
    assert (cluster.migration.phase, list(body["waived_checks"])) == (Phase.OWN, ["sessions"])


def test_without_a_link_only_the_waiver_of_the_link_takes_over(cluster):
    cluster.hang_up()
    assert failed_checks(cluster, cluster.control.cutover(waive={Check.SESSIONS})) == {"link"}
    cluster.step(cluster.control.cutover(waive={Check.LINK}))
    assert cluster.migration.phase is Phase.OWN


def test_a_waiver_does_not_skip_the_marker_of_another_cutover(cluster):
    cluster.migration.is_holding = True
    with pytest.raises(StepRefused, match="another cutover"):
        cluster.step(cluster.control.cutover(waive={Check.SESSIONS}))


@pytest.mark.parametrize("step", ["finish", "freeze"])
def test_no_step_erases_the_alarm_unless_it_is_waived(cluster, step):
    cluster.step(cluster.control.cutover(), cluster.answer)
    cluster.inform(files.create(b"/stray"))
    take = getattr(cluster.control, step)
    assert failed_checks(cluster, take()) == {"stray-writes"}
    assert "ALARM" in cluster.step(take(waive={Check.STRAY_WRITES}))["waived_checks"]["stray-writes"][0]


def test_the_routes_take_waivers_and_name_the_checks(cluster):
    admin = Admin(Migration(cluster.control), settle=lambda: (cluster.run(100), cluster.answer()))
    cluster.inform((Op.CREATE_SESSION, i4(10_000)), cxid=0)

    def cutover(*names):
        return admin.json("/migration/cutover", method="POST", body=json.dumps({"waive": names}).encode(), user=SUPER)

    code, body = cutover("link")
    assert (code, list(body["failed_checks"]), "\n  [sessions] 1 of 1" in body["error"]) == (409, ["sessions"], True)
    for code, body in (cutover("sessions", "session"), admin.json("/migration/verify?waive=session")):
        assert (code, "there is no check 'session'; the checks are link, " in body["error"]) == (400, True)
    assert cutover(["sessions"])[0] == 400
    body = admin.json("/migration?waive=sessions&waive=link")[1]
    assert (body["step"], body["blockers"], list(body["waived_checks"])) == ("cutover", [], ["sessions"])


def test_each_step_has_its_checks():
    both = "members digest acl-schemes limits ttl-nodes session-timeouts max-buffer logins tls quotas connections"
    both += " settings unsupported rehearsal"
    expected = {
        "verify": f"{both} old-servers",
        "cutover": f"{both} link diverged retreat sessions ports-closed ports-reachable addresses",
        "finish": "ports-closed stray-writes",
        "freeze": "stray-writes tenant-roles",
        "thaw": "ports-closed",
        "retreat": "ports-open",
        "discard": "old-leader",
    }
    guards = {(step, name) for name, check in CHECKS.items() for step in check.steps}
    assert guards == {(step, name) for step, names in expected.items() for name in names.split()}
    assert [check.name.lower().replace("_", "-") for check in Check] == list(CHECKS)


def test_every_problem_is_listed_under_its_check():
    problems = zip((Check.TLS, Check.LINK, Check.DIGEST, Check.TLS, Check.LIMITS), "abcde", strict=True)
    judgement = judge(problems, checks_named(["link", "limits"]))
    assert (judgement.blockers, judgement.waived) == (["a", "d", "c"], {"link": ["b"], "limits": ["e"]})
    assert lines_of(judgement.failed) == [Naming("tls", "a"), Naming("tls", "d"), Naming("digest", "c")]
    with pytest.raises(UnknownCheck) as raised:
        checks_named(["x" * 99])
    assert raised.value == Naming("x" * 60, *CHECKS)
