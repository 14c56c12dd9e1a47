"""In a pipe, names are exact and other text is escaped. A terminal gets no control or direction characters."""

import io
import sys
from contextlib import redirect_stdout

import pytest

from tests.cli.names import NAMES
from tests.cli.running import Screen, Znoded, connected
from tests.cli.scene import dump
from znoded.cli.output import Coloured, Name, preview, print_diff, print_line, print_table, print_wrapped
from znoded.tree.paths import check_name

ODD, ESCAPED = "/\u00a0\u202e\u2028\x85\x9b\x1b[2J\t\r\n", r"/\xa0\u202e\u2028\x85\x9b\x1b[2J\t\r\n"
PATHS = [f"/n/{name}" for name in NAMES]
#: Commands that print each of PATHS, and the column that has it; None if it is part of a line.
LISTINGS = {
    "find /n": 0,
    "find /n --value v --delete": 0,
    "tree /n": 0,
    "tree /n --values": 0,
    "rm -rn /n": 0,
    "du /n": 3,
    "acl -r /n": 0,
    "history -r /n": 3,
    "history -r /n --diff": None,
    "mv /n /m -n": 1,
    "apply /n - --prune --allow-empty -n": 1,
    "revert /n --to 2 --yes": 1,
}


def printed(function, *arguments, stream=io.TextIOWrapper):
    with redirect_stdout(stream(io.BytesIO(), encoding="utf-8", write_through=True)) as out:
        function(*arguments)
    return out.buffer.getvalue().decode()


@pytest.fixture
def named(scene):
    scene.put(dict.fromkeys(PATHS, "v"))
    return scene.znoded


def test_a_pipe_gets_the_characters_that_a_name_may_have_and_no_other_unprintable_one():
    characters = list(map(chr, [*range(0x10000), 0xE0001, 0x10FFFF]))
    exact = "".join(each for each in characters if check_name(each.encode(errors="surrogatepass")))
    assert printed(print_line, exact) == f"{exact}\n"
    assert printed(print_table, (), [[f"/{exact}", Coloured(Name(exact), "red")]]) == f"/{exact}\t{exact}\n"
    others = "".join(set(characters) - set(exact))
    assert printed(print_line, others)[:-1].isprintable()
    assert printed(print_table, (), [[f"/{others}"]])[:-1].isprintable()
    assert printed(print_line, exact + others, stream=Screen)[:-1].isprintable()


def test_values_and_other_text_are_escaped_in_a_pipe():
    value = ODD.encode()
    assert printed(print_table, (), [[preview(value), f"digest:{ODD}"]]) == f"{ESCAPED}\tdigest:{ESCAPED}\n"
    assert printed(print_line, f"/a = {preview(value)}") == f"/a = {ESCAPED}\n"
    assert printed(print_wrapped, ODD) == f"{ESCAPED}\n"
    assert printed(print_diff, b"", "/\u202e\x1b".encode()).endswith("\n+/\\u202e\\x1b\n")


@pytest.mark.parametrize("command", LISTINGS)
def test_paths_are_exact_in_a_pipe(named, command):
    out = named.ok(*command.split(), stdin=dump({}))
    if (column := LISTINGS[command]) is None:
        assert [path for path in PATHS if f"  {path}" not in out] == []
    else:
        assert set(PATHS) <= {cell for line in out.split("\n") for cell in line.split("\t")[column:][:1]}


@pytest.mark.parametrize("command", [*LISTINGS, "ls /n", "ls -l /n"])
def test_a_terminal_gets_only_printable_characters(named, command):
    done = named(*command.split(), stdin=dump({}), terminal=True)
    assert (done.status, "\\u2028" in done.out) == (0, True)
    assert (done.out + done.err).replace("\n", "").isprintable()


@pytest.mark.parametrize("flags", [(), ("-l",)])
def test_names_are_exact_in_a_pipe(named, flags):
    assert [line.split("\t")[0] for line in named.ok("ls", "/n", *flags).split("\n")[:-1]] == sorted(NAMES)


def test_the_next_command_takes_what_create_prints_and_errors_stay_escaped(scene):
    for path in PATHS:
        created = scene.znoded.ok("create", "-ps", path, "v")[:-1]
        assert scene.znoded.ok("get", created) == "v"
        assert scene.znoded.fails("create", created)[:-1].isprintable()


def test_locks_prints_the_name_of_a_contender_exactly(scene):
    path = scene.client.create(f"{PATHS[0]}/{NAMES[1]}__lock__", ephemeral=True, sequence=True, makepath=True)
    assert scene.znoded.ok("locks").split("\t")[:3] == [PATHS[0], "holds", path.rpartition("/")[2]]


@pytest.mark.parametrize("flags", [(), ("--diff",)])
def test_a_login_is_escaped_in_a_pipe(scene, flags):
    with connected(scene.hosts, auth_data=[("digest", "a\u2028\u202eb:pw")]) as client:
        client.create("/a")
    assert r"a\u2028\u202eb" in scene.znoded.ok("history", "/a", *flags, "--data-dir", scene.server.data_dir)


@pytest.mark.tier("ci")
def test_watch_gives_exact_paths_and_escaped_values(znoded_server):
    znoded, path = Znoded(znoded_server.hosts), "/" + "".join(NAMES)
    znoded.ok("create", path, ODD)
    with znoded.process("watch", path) as process:
        assert process.stdout.readline().endswith(f" exists {path} = {ESCAPED}\n")
    with znoded.process("watch", path, "--exec", 'printf "%s\\n" "$ZNODED_PATH"') as process:
        assert process.stdout.readline() == f"{path}\n"


@pytest.mark.tier("ci")
@pytest.mark.skipif(sys.platform != "linux", reason="other systems always use UTF-8")
def test_an_encoding_that_lacks_a_character_ends_a_listing_with_the_way_out(znoded_server):
    with connected(znoded_server.hosts) as client:
        for path in "/plain/a", *PATHS:
            client.create(path, "\u5728".encode(), makepath=True)

    def run(*arguments, utf8="0"):
        locale = {"LC_ALL": "C", "PYTHONCOERCECLOCALE": "0", "PYTHONUTF8": utf8}
        with Znoded(znoded_server.hosts).process(*arguments, **locale) as process:
            return (*process.communicate(), process.returncode)

    for command in ["find", "--delete"], ["ls"], ["ls", "-l"], ["tree"], ["tree", "--values"]:
        _, err, status = run(*command, "/n")
        assert (status, err.count("\n"), "PYTHONUTF8=1" in err) == (1, 1, True)
    out, err, status = run("acl", "-r", "/n")
    assert (out.count("\n"), err.count("\n"), status) == (len(PATHS) + 1, 1, 0)
    assert run("tree", "/plain", "--values")[1] == ""
    out, err, _ = run("find", "/n", utf8="1")
    assert (set(out.split("\n")), err) == ({"/n", *PATHS, ""}, "")
