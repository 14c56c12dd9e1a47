"""What `znoded rollout plan` tells the planner, and what it makes of a plan. tests/deploy/planner tests the planner."""

import json
from dataclasses import asdict, replace
from itertools import product
from unittest.mock import Mock

import pytest

from tests.deploy.rollout.cluster import DELETED, ID, OTHER_ID, PROXY, A, B, C
from znoded.cli.connection import servers
from znoded.deploy.installer.changes import Changes, Options
from znoded.deploy.installer.facts import Claim, Configuration, Deployment, Files, InstallError, Machine, Peek
from znoded.deploy.planner.state import LiveMember, Server, State
from znoded.deploy.planner.steps import Action, Plan, Step
from znoded.deploy.rollout.decoding import decode
from znoded.deploy.rollout.local_steps import LocalStep
from znoded.deploy.rollout.playbook_plan import Request, playbook_plan
from znoded.deploy.rollout.targets import Targets

OLD = Files(Configuration(settings=("kept = 1", "old = 2"), peer="was:2888", client_ports=(2281, 2181)))
NEW = Files(Configuration(settings=("kept = 1", "new = 3")))
UPGRADED, EMPTY = Machine(A.name, NEW, OLD, claim=Claim("earlier")), Machine(PROXY.name, NEW)
REQUEST = Request(
    run="this",
    round=3,
    targets=Targets((A, B, DELETED, PROXY), ("ann", "bob"), False),
    selected=(A.name, C.name, PROXY.name),
    reports=(json.dumps(asdict(UPGRADED)), "", json.dumps(asdict(EMPTY))),
    profile="",
    program="",
    restore="",
    has_identity=False,
    bootstrap=False,
    force=False,
    peeks=(),
)
PLAN = Plan((), ID, "bob", {A.name: Options(), PROXY.name: Options()}, {}, ())


@pytest.fixture
def planner(monkeypatch):
    monkeypatch.setattr("znoded.deploy.rollout.playbook_plan.plan", planner := Mock(return_value=PLAN))
    return planner


@pytest.fixture
def state(scripted, planner):
    def state(**changes):
        playbook_plan(scripted.directory, replace(REQUEST, **changes))
        return planner.call_args.args[0]

    return state


def test_the_planner_gets_all_facts(scripted, state, tmp_path):
    (tmp_path / "bob.toml").touch()
    (tmp_path / "deployed").write_text('{"cluster_id": "cc", "peers": ["a:2888"]}')
    scripted.servers = {"was:2181": servers.Server(ID, member=1), "c:2281": servers.Server(OTHER_ID, member=7)}
    scripted.rows[1]["connected"] = scripted.rows[7]["connected"] = False
    scripted.rows[4]["phase"] = "joining"
    assert state() == State(
        (
            Server(A.name, ("a",), A.line, machine=UPGRADED, serves=ID),
            Server(B.name, ("b",), B.line, is_selected=False),
            Server(C.name, ("c",), is_deleted=True, serves=OTHER_ID),
            Server(PROXY.name, ("p",), machine=EMPTY),
        ),
        {ID: {1: LiveMember(A.line), 4: LiveMember(B.line, has_role=False), 7: LiveMember(C.line, is_up=False)}},
        ("ann", "bob"),
        Deployment("cc", ("a:2888",)),
        run="this",
    )
    scripted.rows[4]["not_serving"] = "draining"
    assert not state().clusters[ID][4].is_up


def test_the_planner_gets_what_each_member_says_of_itself(scripted, state, tmp_path):
    (tmp_path / "bob.toml").touch()
    scripted.reports = [
        {"member": 1, "release": "0.8.0", "metrics": {}},
        {"member": 4, "release": "0.9.0", "metrics": {"files_lost": 1}},
        {"member": 7},
        {"member": None, "release": "0.7.0", "metrics": {}},
    ]
    found = {number: (each.release, each.has_lost_files) for number, each in state().clusters[ID].items()}
    assert found == {1: ("0.8.0", False), 4: ("0.9.0", True), 7: ("", False)}


def test_the_planner_gets_each_variable(state):
    plain = state()
    assert (plain.clusters, {each.serves for each in plain.servers}) == ({}, {""})
    for name, value in ("restore", "/b"), ("bootstrap", True), ("force", True):
        assert state(**{name: value}) == replace(plain, **{name: True})
    assert state(targets=replace(REQUEST.targets, is_preview=True)) == replace(plain, is_preview=True)


def test_a_chosen_profile_goes_before_the_operators(scripted, state, planner, tmp_path):
    for name in "ann.toml", "eve.toml":
        (tmp_path / name).touch()
    assert (state(profile="eve.toml").operators, scripted.profiles) == (("eve",), {f"{tmp_path}/eve.toml"})
    planner.return_value = replace(PLAN, steps=(Step(Action.BACKUP),))
    made = playbook_plan(tmp_path, replace(REQUEST, profile="eve.toml"))
    assert (made["steps"][0]["input"]["profile"], made["is_last"]) == ("eve.toml", True)


def test_steps_end_where_facts_are_needed_and_the_text_goes_on(scripted, planner):
    steps = [Step(Action.RECORD), Step(Action.REMOVE, (C.name,)), Step(Action.REPLAN), Step(Action.BACKUP)]
    changes = {A.name: Changes(program=True, unit=True, warnings=("beware",)), PROXY.name: Changes(mark="new")}
    planner.return_value = replace(PLAN, steps=tuple(steps), changes=changes, notes=("a note",))
    made = json.loads(scripted.run("plan", REQUEST).out)
    assert (made["round"], made["is_last"]) == (3, False)
    assert [(each["number"], each["title"]) for each in made["steps"]] == [(1, str(steps[0])), (2, str(steps[1]))]
    listed = replace(A, addresses=("a:2281", "was:2281", "was:2181", "a:2181")), B, PROXY
    local = decode(LocalStep, json.dumps(made["steps"][1]["input"]))
    assert local == LocalStep("REMOVE", (DELETED,), listed, ID, "bob.toml")
    assert [line.split()[0].rstrip(":") for line in made["text"][:6]] == [A.name] * 4 + [PROXY.name] * 2
    assert all(map(str.endswith, made["text"], ["program, unit", "+ new = 3", "- old = 2", "beware"]))
    assert made["text"][6:] == ["a note", f"1. {steps[1]}", f"2. {steps[3]}"]


@pytest.mark.parametrize(("program", "force"), [([], ["--force"]), (["--program=/p"], [])])
def test_each_action_has_its_kind_and_its_installer_options(planner, tmp_path, program, force):
    options = {"CLAIM": ["--claim=earlier"], "BUILD": ["--build", *program], "KEYS": ["--join", *force]}
    options |= {"STOP": ["--stop"], "UNINSTALL": ["--remove"]}
    options |= {name: ["--update", *program, "--bootstrap"] for name in ("START", "RESTART", "INSTALL")}
    steps = tuple(Step(each, (A.name,)) for each in Action)
    planner.return_value = replace(PLAN, steps=steps, options={A.name: Options(bootstrap=True)})
    made = playbook_plan(tmp_path, replace(REQUEST, program="/p" * len(program), force=bool(force)))
    for name, step in zip([each.name for each in Action][:-1], made["steps"], strict=True):
        assert step["options"] == ({A.name: options[name]} if name in options else {})
        assert step["is_wait"] == name.startswith("WAIT")
        assert step["changes"] != name.startswith(("WAIT", "CLAIM", "RECORD"))


def test_the_plan_decides_the_options_and_only_members_restore(planner, tmp_path):
    names = A.name, PROXY.name
    for option, has_identity in product(("force", "join", "restore"), (False, True)):
        options = dict.fromkeys(names, Options(**{option: True}))
        planner.return_value = replace(PLAN, steps=(Step(Action.START, names),), options=options)
        request = replace(REQUEST, restore="/b", has_identity=has_identity, bootstrap=True)
        (step,) = playbook_plan(tmp_path, request)["steps"]
        restoring = [["--restore=/b", *["--identity=/dev/stdin"] * has_identity], []]
        expected = restoring if option == "restore" else [[f"--{option}"]] * 2
        assert [step["options"][name][1:] for name in names] == expected


def test_members_outside_the_limit_are_claimed_apart(state, planner, tmp_path):
    peek = Peek(B.name, ID, Claim("other"))
    outputs = "", "this machine does not run systemd\r\n", "7", f"sudo: a\r\nwarning\r\n{json.dumps(asdict(peek))}\r\n"
    assert (state(peeks=outputs).peeks, state().peeks) == ((peek,), ())
    steps = Step(Action.CLAIM, (A.name, B.name)), Step(Action.WAIT_HEALTHY, (B.name,))
    planner.return_value = replace(PLAN, steps=steps)
    claim, wait = playbook_plan(tmp_path, replace(REQUEST, peeks=outputs))["steps"]
    assert (claim["options"], claim["outside"]) == ({A.name: ["--claim=earlier"]}, {B.name: "--claim=other"})
    assert wait["outside"] == {}


def test_the_playbook_passes_a_number_as_text():
    fields = asdict(REQUEST) | {"round": "3"}
    assert decode(Request, json.dumps(fields)) == REQUEST


def test_unreadable_input_is_refused_in_one_line(scripted):
    for request, cause in (
        (A, "not from the playbook of this release: required field missing @ $.run"),
        (
            replace(REQUEST, reports=("{}", "", "")),
            "install.sh of member-1 has printed: required field missing @ $.name",
        ),
        (replace(REQUEST, reports=("hello", "", "")), "install.sh of member-1 has printed"),
    ):
        done = scripted.run("plan", request)
        (line,) = done.err.splitlines()
        assert (done.status, cause in line) == (1, True), line


def test_refusals(scripted, planner):
    assert [scripted.run("plan", replace(REQUEST, round=each)).status for each in (6, 7)] == [0, 1]
    planner.side_effect = InstallError("Unsafe.")
    first, later = (scripted.run("plan", replace(REQUEST, round=each)) for each in (1, 2))
    assert (first.status, later.status, later.err.endswith("Unsafe.\n")) == (1, 1, True)
    assert "Unsafe. " in first.err, "only the first round may add that nothing was changed"
