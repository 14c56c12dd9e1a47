"""The connections and watches of a server together with those that its workers report."""

import pytest

from tests.server.harness import ServerHarness, create, exists, get_children
from znoded.status import clients
from znoded.status.commands import BY_NAME
from znoded.status.worker_report import QUERIES


@pytest.fixture
def processes():
    """A parent and two workers, with one, two and three connections of which the last watches."""
    processes = []
    for count, names in enumerate([b"ab", b"bcd", b"bdef"], 1):
        process = ServerHarness()
        process.watcher = [process.client(5000 + number) for number in range(count)][-1]
        process.watcher.send(*(exists(1, b"/%c" % name, True) for name in names), get_children(7, b"/", True))
        processes.append(process)
    return processes


def ask(word, parent, *workers):
    for number, worker in enumerate(workers):
        parent.member.clients.store_report(number, worker.member.clients.report())
    parent.member.clients.lists = [each.member.clients.lists_for(QUERIES[word.encode()]) for each in workers]
    return BY_NAME[word].run(parent.member.words)


def test_a_path_that_several_processes_watch_counts_once_unless_one_has_too_many(processes, monkeypatch):
    summary = ask("wchs", *processes)
    assert [summary[key] for key in ("num_connections", "num_paths", "num_total_watches")] == [3, 6, 9]
    assert processes[0].member.clients.watches.children_count == 3
    monkeypatch.setattr(clients, "MAX_COMPARED_PATHS", 3)
    assert ask("wchs", *processes)["num_paths"] == len("abcd") + len("bdef")


def test_a_path_is_listed_with_its_watchers_in_all_processes(processes):
    x, y, z = (each.watcher.session_id for each in processes)
    expected = {"/a": [x], "/b": [x, y, z], "/c": [y], "/d": [y, z], "/e": [z], "/f": [z]}
    assert ask("wchp", *processes)["path_to_session_ids"] == expected


def test_a_workers_connections_are_listed_as_it_would_list_them(processes):
    def rows(*arguments):
        return [row | {"established": None} for row in ask("cons", *arguments)["connections"]]

    processes[1].watcher.send(create(8, b"/x"), create(9, b"/y"))
    processes[2].connect("192.0.2.9")
    separate = [row for each in processes for row in rows(each)]
    assert rows(*processes) == separate
    assert processes[0].member.clients.connection_count == len(separate) == 7


def test_a_reset_zeroes_the_counts_of_every_connection(processes):
    processes[2].member.clients.reset_connection_stats()
    assert [row["packets_sent"] for row in ask("cons", processes[2])["connections"]] == [0, 0, 0]
