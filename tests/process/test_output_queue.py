"""The queue between the server and a reader that is fast, slow, stalled or gone."""

from __future__ import annotations

import io
import os
import signal
import threading
from functools import partial

import pytest
from twisted.logger import capturedLogs

from tests.support.waiting import wait_until
from znoded.process import output_queue
from znoded.process.output_queue import (
    AUDIT_LOG,
    OutputQueue,
    finish_output,
    output_metrics,
    write_lines,
    write_to_stream,
)


class Reader:
    """Takes a write only while `reads` is set, and fails it while `is_gone`."""

    def __init__(self):
        self.text, self.is_gone = "", False
        self.reads, self.is_called = threading.Event(), threading.Event()
        self.queue = OutputQueue(AUDIT_LOG, self._write, lambda count: f"{count} dropped\n")
        self.queue.start()

    def _write(self, text, _on_progress):
        self.is_called.set()
        self.reads.wait()
        if self.is_gone:
            raise BrokenPipeError
        self.text += text

    def stall(self):
        self.queue.put("first\n")
        self.is_called.wait()


@pytest.fixture(autouse=True)
def _own_queues(monkeypatch):
    monkeypatch.setattr(output_queue, "_queues", [])
    monkeypatch.setattr(output_queue, "MAX_QUEUED_BYTES", 2 * output_queue.ENTRY_BYTES)


@pytest.fixture
def reader():
    yield (reader := Reader())
    reader.reads.set()


def metrics(output):
    return {each.name: each.value for each in output_metrics() if each.labels == {"output": output}}


def test_what_does_not_fit_is_counted_and_reported_at_its_place(reader):
    reader.stall()
    for text in ("a\n", "b\n", "c\n", "d\ne\n"):
        reader.queue.put(text)
        reader.queue.hand_over()
    assert metrics("audit") == {"log_lines_dropped": 3, "log_lines_waiting": 3}
    reader.reads.set()
    wait_until(lambda: "dropped" in reader.text)
    reader.queue.put("f\n")
    wait_until(lambda: reader.text == "first\na\nb\n3 dropped\nf\n")


@pytest.mark.parametrize("wait", ["for room", "for the write"])
def test_a_caller_that_waits_loses_no_line(reader, monkeypatch, wait):
    monkeypatch.setattr(output_queue, "has_stop_signal", reader.reads.set)  # the reader is back once the caller waits
    reader.stall()
    for text in ("a\n", "b\n", "c\n"):
        reader.queue.put(text, waits=wait == "for room")
        if wait == "for the write":
            reader.queue.hand_over(waits=True)
            assert reader.text.endswith(text)
    wait_until(lambda: reader.text == "first\na\nb\nc\n")


def test_failed_writes_are_reported_when_one_succeeds(reader):
    reader.is_gone = True
    reader.reads.set()
    with capturedLogs() as events:
        reader.queue.put("a\nb\n")
        wait_until(lambda: reader.queue.dropped_lines == 2)
        reader.is_gone = False
        reader.queue.put("c\n")
        wait_until(lambda: reader.text == "2 dropped\nc\n")
        finish_output()
    assert [each["count"] for each in events if each.get("event") == "audit_lines_dropped"] == [2]


def test_a_reader_that_keeps_up_has_a_line_after_the_hand_over(reader, monkeypatch):
    monkeypatch.setattr(output_queue, "MAX_HAND_OVER_S", 600)
    reader.reads.set()
    for count in range(1, 100):
        reader.queue.put("a\n")
        reader.queue.hand_over()
        assert reader.text == "a\n" * count


def test_an_idle_thread_ends_and_the_next_line_gets_a_new_one(reader, monkeypatch):
    monkeypatch.setattr(output_queue, "IDLE_S", 0)
    reader.reads.set()
    for count in range(1, 4):
        reader.queue.put("a\n")
        wait_until(lambda count=count: reader.text == "a\n" * count and reader.queue._thread is None)


def test_an_exit_gives_up_a_stalled_audit_file_and_says_so_once(reader, monkeypatch):
    monkeypatch.setattr(output_queue, "STALLED_S", 0.01)
    reader.stall()
    with capturedLogs() as events:
        finish_output()
        finish_output()
    assert [each["count"] for each in events if each.get("event") == "audit_lines_dropped"] == [1]


def test_an_exit_gives_up_a_reader_that_is_too_slow(reader, monkeypatch):
    monkeypatch.setattr(output_queue, "STALLED_S", 6000)
    reader.stall()
    finish_output(0.01)
    assert reader.queue.waiting_lines == 1


def test_an_exit_writes_what_waited_for_a_fork_that_never_came():
    done = []
    OutputQueue("other").put(partial(done.append, 1))
    finish_output()
    assert done == [1]


def test_a_signal_handler_may_log_while_the_queue_is_locked(reader):
    reader.reads.set()
    before = signal.signal(signal.SIGUSR2, lambda *_: (reader.queue.put("a\n"), reader.queue.hand_over()))
    try:
        with reader.queue._changed:
            signal.raise_signal(signal.SIGUSR2)
    finally:
        signal.signal(signal.SIGUSR2, before)
    wait_until(lambda: reader.text == "a\n")


def test_a_stream_in_memory_gets_its_lines():
    write_to_stream(stream := io.StringIO(), "a\n", lambda: None)
    assert stream.getvalue() == "a\n"


@pytest.mark.parametrize("is_blocking", [True, False])
def test_two_writers_of_one_pipe_lose_and_split_no_line(is_blocking):
    reading, writing = os.pipe()
    os.set_blocking(writing, is_blocking)
    lines = [letter * 99 + b"\n" for letter in (b"a", b"b")]
    for line in lines:
        threading.Thread(target=write_lines, args=(writing, line * 5000, lambda: None), daemon=True).start()
    with open(reading, "rb") as pipe, open(writing, "wb"):
        assert sorted(pipe.readline() for _ in range(10_000)) == sorted(lines * 5000)
