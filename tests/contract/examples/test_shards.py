"""examples/shards. tests/systems/interop/java_examples/test_shards.py runs its workers."""

import pytest

from tests.layout import ROOT


@pytest.mark.parametrize("name", ["kazoo_worker.py", "asyncio_worker.py", "Worker.java"])
def test_a_worker_that_writes_under_the_guard_has_at_most_25_lines_from_its_first_import(name):
    program = (ROOT / "examples/shards" / name).read_text()
    assert len(program[program.index("import ") :].splitlines()) <= 25
