"""How a difference is shown."""

import sys
from collections import Counter

import pytest

from tests.cli.scene import entries, facts
from tests.cli.subtree.states import AS_ANN, EPHEMERAL, counted, node, state
from znoded.cli.subtree import plan_text
from znoded.cli.subtree.plan import compare, plan_writes
from znoded.cli.subtree.protected_values import Protected
from znoded.cli.subtree.writes import Action


def difference(then, now):
    return counted(compare(state(then), state(now), skip_denied=False))


def of_every_kind(*counts):
    pairs = {"c": (node("new", "ann"), None), "d": (None, "old"), "v": ("to", "from"), "a": (node("", "here:r"), "")}
    pairs |= {"q": (node(counter=9), node(counter=4)), "l": ("", EPHEMERAL)}
    both = {f"/{name}{each}": pairs[name] for name, count in zip(pairs, counts, strict=True) for each in range(count)}
    return difference(*({path: pair[end] for path, pair in both.items()} for end in (0, 1)))


def test_each_kind_has_its_fields_and_its_row(capsys):
    found = of_every_kind(*[1] * 6)
    assert plan_text.difference_fields(found, Protected()) == {
        "delete": [{"path": "/d0", "value": "old"}],
        "create": [{"path": "/c0", "value": "new", "acl": entries("ann")}],
        "value": [{"path": "/v0", "from": {"value": "from"}, "to": {"value": "to"}}],
        "acl": [{"path": "/a0", "from": entries("all"), "to": entries("here:r")}],
        "counter": [{"path": "/q0", "to": 9}],
        "leave": [{"path": "/l0", "reason": found.left["/l0"]}],
    }
    plan_text.print_difference(found, Protected())
    *rows, acl, counter, left = capsys.readouterr().out.splitlines()
    assert rows == ["delete\t/d0\told", "create\t/c0\tnew", "value\t/v0\tfrom -> to"]
    assert acl == "acl\t/a0\tworld:anyone:cdrwa -> ip:127.0.0.1:r"
    assert (facts(counter), left) == (["/q0 9"], f"leave\t/l0\t{found.left['/l0']}")


def test_the_summary_counts_each_kind():
    assert facts(plan_text.summary(of_every_kind(2, 3, 4, 5, 6, 7))) == ["2 3 4 5 6 7"]
    assert facts(plan_text.summary(of_every_kind(2, 3, 4, 5, 0, 0))) == ["2 3 4 5"]


@pytest.mark.parametrize(("is_terminal", "rest"), [(True, ["3"]), (False, ["/c12", "/c13", "/c14"])])
def test_a_terminal_gets_twelve_rows_of_a_kind(capsys, monkeypatch, is_terminal, rest):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: is_terminal)
    plan_text.print_difference(of_every_kind(15, 12, 0, 0, 0, 0), Protected())
    assert facts(capsys.readouterr().out) == [f"/{name}{each}" for name in "dc" for each in range(12)] + rest


def test_long_values_are_shown_from_just_before_they_differ(capsys):
    for same, shown in (30, "x" * 30), (31, "..." + "x" * 15):
        plan_text.print_difference(difference({"/a": "x" * same + "new"}, {"/a": "x" * same + "old"}), Protected())
        assert capsys.readouterr().out == f"value\t/a\t{shown}old -> {shown}new\n"


def test_only_a_text_that_is_too_long_for_its_row_gets_a_diff(capsys, monkeypatch):
    monkeypatch.setattr(plan_text, "DIFF_LINES", 3)
    table = {"x" * 60: False, "x" * 61: True, "x\n": False, "x\ny": True, "x\n" * 3: True, "x\n" * 4: False}
    for new, has_diff in (table | {"x\n\0": False}).items():
        plan_text.print_changed_lines(difference({"/a": new}, {"/a": "old"}), Protected())
        lines = [each for each in capsys.readouterr().out.splitlines() if not each.startswith("@@")]
        assert lines == ["/a", "-old", *(f"+{each}" for each in new.split())] * has_diff
    plan_text.print_changed_lines(difference({"/a": "x"}, {"/a": node()._replace(value=None)}), Protected())
    plan_text.print_changed_lines(difference({"/a": "x\ny\n"}, {"/a": "x\r\ny"}), Protected())
    assert capsys.readouterr().out == ""


def test_a_stop_counts_the_writes_and_the_temporary_acls(capsys):
    guarded = plan_writes(difference(dict.fromkeys(("/a", "/a/b", "/a/b/c"), node("", "bob")), {}), AS_ANN, "/a")
    done = Counter({Action.CREATE: 3, Action.DELETE: 4, Action.SET_VALUE: 5, Action.SET_ACL: 6})
    for plan, counts in (guarded, done), (guarded, Counter()), (plan_writes(difference({}, {}), AS_ANN, "/a"), done):
        plan_text.warn_of_stop(plan, counts)
    assert facts(capsys.readouterr().err) == ["3 4 5 6", "2 /a", "0 0 0 0", "3 4 5 6"]
