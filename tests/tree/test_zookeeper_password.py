"""The session passwords of ZooKeeper, against those that real servers gave."""

from tests.migrate import zookeeper_files as files
from znoded.tree.sessions import zookeeper_password


def test_positive_and_negative_ids_give_the_recorded_passwords(tmp_path):
    sessions = files.unpack("3.9.5-ensemble", tmp_path)[2]["sessions"]
    assert {session["id"] < 0 for session in sessions} == {True, False}
    assert [zookeeper_password(each["id"]).hex() for each in sessions] == [each["password"] for each in sessions]
