"""`znoded tenant move` and `forget` between two servers: credentials, retries, aborts and results."""

import json

import pytest

from tests.admin.harness import SUPER
from tests.cli import in_memory
from tests.cli.running import Znoded
from tests.cli.scripted import marks, rows
from znoded.admin.routes.moves import Moves
from znoded.cli.tenants.move import Report
from znoded.daemon.admin_routes import front_end_handlers
from znoded.daemon.server import reads_of

LOGIN = "--auth", f"digest:{SUPER}"


def handlers_with_moves(server, *others):
    replica = server.front_end.backend
    moves = Moves(reads_of(server.front_end), server.moves, replica.propose, lambda: replica.cluster_id)
    return [*front_end_handlers(server, *others), moves]


def at(server, *arguments):
    return Znoded(server.address)(*arguments, *LOGIN)


def is_writable(server):
    return at(server, "set", "/shop/a", "new").status == 0


@pytest.fixture
def source(memory_network, monkeypatch):
    monkeypatch.setattr(in_memory, "front_end_handlers", handlers_with_moves)
    monkeypatch.setattr("znoded.admin.routes.moves.TIME_SLICE_S", 3600)
    server = memory_network.start()
    assert at(server, "tenant", "set", "shop").status == at(server, "create", "/shop/a", "value").status == 0
    return server


@pytest.fixture
def target(memory_network):
    return memory_network.start()


@pytest.fixture
def move(source, target):
    return lambda *options: at(source, "tenant", "move", "shop", "--to", target.admin_url, *options)


@pytest.fixture
def interrupted(move, target):
    target.before("/tenant-move/load", KeyboardInterrupt)
    done = move()
    assert (done.status > 0, "--abort" in done.err) == (True, True), done


def test_a_tenant_moves_despite_transient_errors_and_its_name_is_blocked_until_forgotten(source, target, move):
    for skip, status in enumerate((502, 503, 504)):
        target.refuse("/tenant-move/status", status, skip=skip, times=1)
    target.before("/tenant-move/load", ConnectionResetError)
    result = json.loads(move("--json").out)
    assert result.items() >= {"result": "moved", "from": source.admin_url, "to": target.admin_url}.items()
    assert (at(target, "get", "/shop/a").out, is_writable(source), is_writable(target)) == ("value", False, True)
    assert target.admin_url in at(source, "get", "/shop/a").err
    for command in "show", "set", "remove":
        done = at(source, "tenant", command, "shop")
        assert (done.status, target.admin_url in done.err) == (1, True), command
    assert target.admin_url in rows(at(source, "tenant", "list").out)[0][-1]
    assert [at(each, "tenant", "forget", "shop").status for each in (target, source)] == [1, 0]
    assert not target.sent("/tenant-move/forget")
    assert at(source, "create", "/shop").status == 0


def test_a_request_is_repeated_until_the_timeout_and_a_refusal_never(source, target, move):
    for status, count, named in (503, 4, "--abort"), (401, 1, "--to-auth"), (403, 1, "--to-auth"), (404, 1, "404"):
        target.requests.clear()
        target.refuse("/tenant-move/status", status)
        done = move("--timeout", 1)
        assert (done.status, len(target.sent("/tenant-move/status")), named in done.err) == (1, count, True), status
    assert is_writable(source)


def test_a_refused_step_takes_the_move_back(source, target, move):
    target.refuse("/tenant-move/survey", 409)
    assert (move().status, is_writable(source), b"/shop" in target.tree.nodes) == (1, True, False)


def test_the_target_gets_its_own_login_and_never_the_sources_token(source, target, move):
    assert move("--to-auth", "digest:super:wrong").status == 1
    done = move("--data-dir", source.data_dir, "--cluster-id", source.cluster_id)
    assert (done.status, done.out.index(source.admin_url) < done.out.index(target.admin_url)) == (0, True)
    assert [any(b"Bearer" in body for _, body in each.requests) for each in (source, target)] == [True, False]


def test_the_target_lists_an_incoming_tenant_although_nobody_may_read_its_policy(target, move):
    target.before("/tenant-move/activate", KeyboardInterrupt)
    assert move().status > 0
    done = at(target, "tenant", "list", "--json")
    assert (done.status, done.err, json.loads(done.out)["shop"]["move"]["phase"]) == (0, "", "incoming")


def test_an_abort_thaws_the_source_without_the_target_and_a_second_cleans_up(source, target, move, interrupted):
    assert target.admin_url in at(source, "set", "/shop/a", "new").err
    assert target.admin_url not in at(source, "get", "/shop/absent").err
    done = at(source, "tenant", "show", "shop")
    assert (done.status, target.admin_url in done.err) == (0, True)
    assert json.loads(at(source, "tenant", "list", "--json").out)["shop"]["move"]["phase"] == "frozen"
    assert (move("--force").status > 0, at(source, "tenant", "forget", "shop").status) == (True, 1)
    target.has_admin, began_ms = False, source.network.clock.now_ms
    assert (is_writable(source), move("--abort").status, is_writable(source)) == (False, 1, True)
    assert (source.network.clock.now_ms - began_ms) // 1000 == 5
    target.has_admin = True
    for result, move_id in ("aborted", f"{target.tree.moves.of(b'shop').move_id:016x}"), ("no_move", None):
        assert json.loads(move("--abort", "--json").out) == {"tenant": "shop", "result": result, "move": move_id}


@pytest.mark.parametrize("option", ["--to", "--to-profile"])
def test_an_abort_at_one_side_leaves_the_other_alone(source, target, interrupted, tmp_path, option):
    (profile := tmp_path / "p.toml").write_text(f"hosts = '{target.address}'")
    named = target.admin_url if option == "--to" else profile
    assert at(source, "tenant", "move", "shop", "--abort", "--force", option, named).status == 0
    assert (target.tree.moves.of(b"shop").is_unfinished, is_writable(source)) == (False, False)
    done = at(source, "tenant", "move", "shop", "--abort", "--json")
    assert (done.status, target.admin_url in done.err, is_writable(source)) == (0, True, True)


def test_a_wrong_command_names_what_is_missing(source, target, move):
    for done, named in [
        (at(source, "tenant", "move", "shop"), "--to"),
        (Znoded()("tenant", "move", "shop", "--to", target.admin_url), "--from"),
        (move("--admin-cert", "c", "--to-key", "k"), "--to-cert"),
        (move("--from-key", "k"), "--from-cert"),
    ]:
        assert (done.status, named in done.err) == (2, True), done


def test_a_wait_pauses_each_time_and_is_reported_once(source, capsys):
    report, began_ms = Report(), source.network.clock.now_ms
    for text in "<sessions>", "<sessions>", "<locks>":
        report.waiting(text)
    assert (marks(capsys.readouterr().err), source.network.clock.now_ms - began_ms) == (["sessions", "locks"], 750)
