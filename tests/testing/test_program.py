"""Which `znoded` the test servers run."""

import sys

import pytest

from znoded.testing import Cluster, Server, program


@pytest.fixture
def on_the_path(tmp_path, monkeypatch):
    """As with only znoded-client. The result writes a shell script as the `znoded` on the PATH, which is relative."""
    monkeypatch.setattr(program, "find_spec", lambda _: None)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", ".")

    def write(script, interpreter="/bin/sh"):
        (tmp_path / "znoded").write_text(f"#!{interpreter}\n{script}\n")
        (tmp_path / "znoded").chmod(0o755)

    return write


def test_the_server_of_this_environment_needs_no_path_and_keeps_pythonpath(monkeypatch):
    monkeypatch.setenv("PATH", "")
    monkeypatch.setenv("PYTHONPATH", "/source")
    assert program.server_command()[0] == sys.executable
    assert program.server_environment()["PYTHONPATH"] == "/source"


@pytest.mark.parametrize("version", ["0.11.0", "0.11.1.dev2", "0.100.0", "1.0.0"])
def test_the_server_on_the_path_runs_without_the_applications_pythonpath(on_the_path, tmp_path, monkeypatch, version):
    monkeypatch.setenv("PYTHONPATH", "/application")
    on_the_path(f'echo "a warning" >&2; [ -z "$PYTHONPATH" ] && echo znoded {version}')
    assert program.server_command() == [str(tmp_path / "znoded")]


@pytest.mark.parametrize("make", [Server, Cluster])
def test_without_a_server_a_start_says_how_to_get_one_and_leaves_nothing(on_the_path, make):
    servers = make()
    with pytest.raises(RuntimeError, match=r"no `znoded` on the PATH.*pipx install"), servers:
        pass
    assert not servers.directory.exists()


@pytest.mark.parametrize(
    ("script", "message"),
    [
        (["echo znoded 0.10.0"], r"is znoded 0\.10\.0; test servers need 0\.11 or later.*pipx install"),
        (["echo No module named lmdb >&2; exit 1"], r"(?s)does not run.*pipx install.*No module named lmdb"),
        (["", "/removed/python"], r"(?s)does not run.*pipx install.*No such file"),
    ],
    ids=["old", "broken", "no interpreter"],
)
def test_an_old_or_broken_server_is_named_until_it_is_replaced(on_the_path, tmp_path, script, message):
    on_the_path(*script)
    with pytest.raises(RuntimeError, match=message):
        program.server_command()
    on_the_path("echo znoded 0.11.0")
    assert program.server_command() == [str(tmp_path / "znoded")]
