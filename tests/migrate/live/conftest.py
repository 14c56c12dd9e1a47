"""A member that follows a scripted ZooKeeper, and what it logs."""

import pytest
from twisted.logger import capturedLogs, formatEvent

from tests.migrate import zookeeper_files as files
from tests.migrate.scripted import Migrating


@pytest.fixture
def cell():
    migrating = Migrating().snap()
    migrating.inform(files.create(b"/a"))
    return migrating


@pytest.fixture
def own(cell):
    cell.step(cell.control.cutover(), cell.answer)
    return cell


@pytest.fixture
def levels_of():
    """A function that returns the levels of the log lines that have all the given texts."""
    with capturedLogs() as events:
        yield lambda *texts: [
            each["log_level"].name for each in events if all(text in formatEvent(each) for text in texts)
        ]
