"""`znoded edit` and `watch --exec` on any server. A test class inherits these and supplies the fixture `hosts`."""

import json
import re
import signal
import tempfile
from contextlib import contextmanager
from pathlib import Path

import pytest
from kazoo.security import READ_ACL_UNSAFE

from tests.cli.running import Znoded, connected
from tests.support.waiting import wait_until

UNTIL_GO = "until [ -e go ]; do sleep 0.05; done"
REPORT = 'echo "$ZNODED_EVENT $ZNODED_PATH ${ZNODED_REVISION:+=}$(cat)"'


@contextmanager
def editing(znoded):
    """The command for /a, whose editor has saved `mine` and ends once the file `go` exists."""
    editor = f"sh -c 'trap \"\" INT; printf mine > $0; echo saved; {UNTIL_GO}'"
    with znoded.process("edit", "/a", "--timeout", 40, VISUAL=editor, TMPDIR=str(Path.cwd())) as process:
        try:
            assert process.stderr.readline() == "saved\n"
            yield process
        finally:
            Path("go").touch()


def finish(process):
    Path("go").touch()
    return process.wait(), process.stderr.read()


def kept(message):
    file = Path(re.search(r"your text is kept in (.*)", message)[1])
    assert not (file.stat().st_mode | file.parent.stat().st_mode) & 0o077
    return file.read_bytes()


class UserPrograms:
    @pytest.fixture
    def client(self, hosts):
        with connected(hosts) as client:
            client.chroot = client.create("/test-", sequence=True)
            client.create("/a", b"old")
            yield client

    @pytest.fixture
    def znoded(self, hosts, client, tmp_path, monkeypatch):
        monkeypatch.chdir(tmp_path)
        monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
        return Znoded(hosts + client.chroot)

    @pytest.mark.parametrize(
        ("old", "saved", "options", "stored"),
        [
            (b"5", b"6\n", [], b"6"),
            (b"5", b"5\n", [], b"5"),
            (b"5", b"5\n", ["--keep-newline"], b"5\n"),
            (b"a\r\n", b"b\r\n", [], b"b\r\n"),
            (b"a\r\nb", b"a\r\nc\r\n", [], b"a\r\nc"),
            (b"\xff\0", b"\xfe\0\n", [], b"\xfe\0\n"),
            (None, b"", [], None),
            (b"a", b"", [], b""),
        ],
    )
    def test_edit_stores_the_users_bytes(self, znoded, client, old, saved, options, stored):
        path = client.create("/$(false) 'x", old)
        Path("saved").write_bytes(saved)
        znoded.environment |= {"VISUAL": "", "EDITOR": "sh -c 'cp $0 shown; mv saved $0'"}
        answer = znoded.json("edit", path, *options)
        value, stat = client.get(path)
        assert (Path("shown").read_bytes(), value) == (old or b"", stored)
        assert answer["changed"] == answer["stat"]["version"] == stat.version == (stored != old)
        assert not list(Path().glob("znoded-edit-*"))

    def test_edit_keeps_what_it_cannot_write(self, znoded, client):
        znoded.environment["VISUAL"] = "sh -c 'printf mine > $0; exit 3'"
        assert "no such znode" in znoded.fails("edit", "/missing")
        assert kept(znoded.fails("edit", "/a")) == b"mine"
        znoded.environment["VISUAL"] = "head -c 3000000 /dev/zero >"
        assert kept(znoded.fails("edit", "/a")) == bytes(3_000_000)
        client.set_acls("/a", READ_ACL_UNSAFE)
        znoded.environment["VISUAL"] = "printf mine >"
        assert kept(znoded.fails("edit", "/a")) == b"mine"
        assert client.get("/a")[0] == b"old"

    @pytest.mark.parametrize("steps", ["set", "delete", "delete create"])
    def test_edit_overwrites_no_other_change(self, znoded, client, steps):
        with editing(znoded) as process:
            for step in steps.split():
                client.delete("/a") if step == "delete" else getattr(client, step)("/a", b"old")
            theirs = client.exists("/a")
            status, message = finish(process)
        assert (status, kept(message), client.exists("/a")) == (1, b"mine", theirs)
        assert "by another client" in message

    def test_edit_leaves_ctrl_c_to_the_editor_and_a_child_is_no_conflict(self, znoded, client):
        with editing(znoded) as process:
            process.send_signal(signal.SIGINT)
            client.create("/a/child")
            assert finish(process) == (0, "")
        assert client.get("/a")[0] == b"mine"

    def test_a_terminated_edit_names_its_file(self, znoded):
        with editing(znoded) as process:
            process.terminate()
            assert process.wait() == 130
            assert kept(finish(process)[1]) == b"mine"

    @pytest.mark.parametrize("options", [[], ["--recursive"]])
    def test_exec_gets_the_newest_state(self, znoded, client, options):
        command = f"{REPORT}; {UNTIL_GO}; false"
        with znoded.process("watch", "/b", *options, "--allow-missing", "--exec", command) as process:
            assert process.stdout.readline() == "absent /b \n"
            client.create("/b", b"1")
            client.set("/b", b"2")
            client.set("/b", b"'; $(exit)")
            Path("go").touch()
            assert process.stdout.readline() == "created /b ='; $(exit)\n"
            client.set("/b", b"")
            assert process.stdout.readline() == "changed /b =\n"
            client.delete("/b")
            assert process.stdout.readline() == "deleted /b \n"

    def test_exec_with_json_a_count_and_unread_input(self, znoded, client):
        client.set("/a", b"x" * 900_000)
        with znoded.process("watch", "/a", "--json", "--count", 1, "--exec", "echo noise; exit 3") as process:
            assert json.loads(process.stdout.readline())["exit_status"] == 3
            client.create("/a/child")
            assert json.loads(process.stdout.read())["event"] == "changed"
            assert finish(process) == (1, "noise\nthe command failed with status 3\n" * 2)

    @pytest.mark.parametrize("trap", ["touch stopped; exit", "touch stopped"])
    def test_a_terminated_watch_stops_its_commands_children(self, znoded, trap):
        with znoded.process("watch", "/a", "--exec", f"(trap '{trap}' TERM; echo runs; {UNTIL_GO}) & wait") as process:
            assert process.stdout.readline() == "runs\n"
            process.terminate()
            assert (process.wait(), process.stdout.read()) == (130, "")
        wait_until(Path("stopped").exists)
