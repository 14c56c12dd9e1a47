"""What `znoded top` asks for, and how it shows a report."""

import os
import termios
from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from tests.cli.running import Znoded
from tests.cli.scripted import marks, numbers, refusal, rows
from znoded.cli.cluster import top


class StopAsking(Exception):
    """Ends the loop of the live view's thread."""


def load(first):
    return {"reads": first, "writes": first + 1, "bytes": first + 2, "events": first + 3}


CLIENT = load(30) | {"session": "s", "login": "ann", "address": "a", "process": "p"}
REPORT = {
    "path": "/app/q",
    "interval_ms": 2000,
    "sort": "all",
    "operator": True,
    "hidden": None,
    "path_hidden": False,
    "total": load(10),
    "paths": [load(20) | {"path": "/app/q/x"}],
    "clients": [CLIENT],
    "processes": [{"name": "<up>", "error": None}, {"name": "<down>", "error": "<why>"}],
}


def test_options_and_the_chroot_reach_the_server_and_paths_come_back_without_it(scripted):
    scripted.routes["/load"] = REPORT
    znoded = Znoded(f"{scripted.server.address}/app")
    done = znoded("top", "/q", "--sort", "bytes", "-n", 7, "--interval", 2.5, "--depth", 0)
    lines = ["total 10 11 12 13 /q", "path 20 21 22 23 /q/x", "client 30 31 32 33 s ann a p"]
    assert (list(map(" ".join, rows(done.out))), marks(done.err)) == (lines, ["down", "why"])
    assert scripted.znoded.json("top") == REPORT
    assert [query for _, _, query, _ in scripted.requests] == [
        {"path": "/app/q", "sort": "bytes", "limit": "7", "interval_ms": "2500", "depth": "0"},
        {"path": "/", "sort": "all", "limit": "20", "interval_ms": "1000"},
    ]


def test_what_is_hidden_or_missing_is_said(scripted):
    scripted.routes["/load"] = REPORT | {"operator": False, "hidden": load(40), "path_hidden": True}
    done = scripted.znoded("top", "--once", terminal=True)
    assert numbers(done.out) == [2, *(each for first in (10, 40, 20, 30) for each in load(first).values())]
    assert done.err.splitlines()[:2] == [top.NO_OPERATOR, top.PATH_HIDDEN]
    scripted.routes["/load"] = REPORT | {"total": dict.fromkeys(load(0), 0)}
    assert [path in scripted.znoded("top", path).err for path in ("/absent", "/zookeeper")] == [True, False]
    scripted.routes["/load"] = refusal(404)
    assert scripted.server.admin_url in scripted.znoded.fails("top")


def test_the_two_tables_of_the_live_view_share_the_screen(scripted, monkeypatch):
    shown = []
    screen = SimpleNamespace(size=(80, 25), show=shown.append, next_key=lambda _: "q")
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr(top, "full_screen", lambda: nullcontext(screen))
    monkeypatch.setattr(top, "threading", Mock())
    for paths, clients, fitting in (50, 50, [9, 9]), (50, 2, [16, 2]), (3, 50, [3, 15]):
        scripted.routes["/load"] = REPORT | {"paths": REPORT["paths"] * paths, "clients": [CLIENT] * clients}
        scripted.znoded.ok("top", terminal=True)
        lines = [" ".join(text.split()) for text, _ in shown.pop()]
        assert [lines.count("20 21 22 23 /app/q/x"), lines.count("30 31 32 33 s ann a p")] == fitting
        assert (len(lines), marks("".join(lines))) == (25, ["down", "why"])


def test_the_live_view_sorts_by_a_key_and_shows_an_outage_until_it_ends(scripted, monkeypatch):
    shown, threading, keys = [], Mock(), iter("wxxq")
    outage = [refusal(500), refusal(500), StopAsking()]
    scripted.routes["/load"] = [REPORT, *outage, refusal(500), REPORT, StopAsking()]

    def next_key(_timeout_s):
        if (key := next(keys)) == "x":
            with pytest.raises(StopAsking):
                threading.Thread.call_args.kwargs["target"]()
        return key

    screen = SimpleNamespace(size=(200, 25), show=shown.append, next_key=next_key)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr(top, "full_screen", lambda: nullcontext(screen))
    monkeypatch.setattr(top, "threading", threading)
    monkeypatch.setattr(scripted.clock, "sleep", sleep := Mock(wraps=scripted.clock.sleep))
    scripted.znoded.ok("top", terminal=True)
    assert {each.args for each in sleep.call_args_list} == {(1,)}
    assert ["<refused>" in str(each) for each in shown] == [False, False, True, False]
    assert scripted.requests[-1][2]["sort"] == "writes"


def test_the_screen_takes_single_keys_and_restores_the_terminal(monkeypatch, capsys):
    monkeypatch.setenv("FORCE_COLOR", "1")
    monkeypatch.setenv("TERM", "xterm")
    master, slave = os.openpty()
    with open(master, "wb", buffering=0) as keyboard, open(slave, encoding="utf-8") as terminal:
        monkeypatch.setattr("sys.stdin", terminal)
        before = termios.tcgetattr(slave)
        with top.full_screen() as screen:
            assert screen.next_key(0) == ""
            screen.show([("<line>\x1b]0;", False)])
            drawn = capsys.readouterr().out
            assert ("<line>" in drawn, "\x1b]" in drawn) == (True, False)
            keyboard.write(b"wq")
            assert [screen.next_key(60), screen.next_key(60)] == ["w", "q"]
        assert termios.tcgetattr(slave) == before
