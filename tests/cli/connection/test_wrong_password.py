"""A login that fails is one line that says so, for every command that opens a session."""

import pytest

from tests.cli.lock.lock_command import finish
from tests.cli.running import Znoded
from tests.support.server_process import ServerProcess

USERS = '[auth.sasl_users]\napp = "right"\n'
REQUIRED = '[auth]\nrequire = ["sasl"]\n'
COMMANDS = ["ls /", "get /", "stat /", "tree /", "acl /", "locks /", "dump /", "watch /", "tenant list"]
COMMANDS += ["create /a", "set /a b", "rm /a", "rm --recursive /a"]
FAILED = "authentication failed"
#: Kazoo's thread would print its traceback.
pytestmark = [
    pytest.mark.tier("servers"),
    pytest.mark.filterwarnings("error::pytest.PytestUnhandledThreadExceptionWarning"),
]


@pytest.mark.parametrize("rule", [REQUIRED, ""], ids=["required", "optional"])
def test_a_wrong_password_is_one_line(tmp_path, rule):
    with ServerProcess(tmp_path, rule + USERS) as server:
        znoded = Znoded(server.address)
        for command in COMMANDS:
            assert FAILED in znoded.fails(*command.split(), "--auth=sasl:app:wrong"), command
            if rule:
                assert "requires a login" in znoded.fails(*command.split()), command
        with znoded.process("lock", "/l", "--auth=sasl:app:wrong", "true") as wrong:
            assert finish(wrong) == (1, "", f"{server.address}: {FAILED}; check --auth\n")
        with znoded.process("lock", "/l", "--auth=sasl:app:right", "true") as right:
            assert finish(right) == (0, "", "")


@pytest.mark.tier("ci")
def test_watch_ends_when_its_password_has_become_wrong(tmp_path):
    with (
        ServerProcess(tmp_path, REQUIRED + USERS) as server,
        Znoded(server.address).process("watch", "/", "--auth=sasl:app:right") as watch,
    ):
        watch.stdout.readline()
        server.stop()
        (tmp_path / "member.toml").write_text(REQUIRED + USERS.replace("right", "new"))
        server.start()
        status, _, err = finish(watch)
    assert (status, err.splitlines()[-1]) == (1, f"{server.address}: {FAILED}; check --auth")
