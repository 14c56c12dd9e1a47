"""The same scripts under util-linux's `flock` and under `znoded lock`.

$LOCK waits for the lock, $TRY does not wait, and $SOON waits for a millisecond. `ready` and `go` are FIFOs.
"""

import os
import select
import signal
import subprocess
import sys
from contextlib import suppress
from typing import NamedTuple

import pytest

from tests.cli.lock.lock_command import environment
from tests.support.server_process import ServerProcess
from tests.support.waiting import WAIT_TIMEOUT_S

pytestmark = pytest.mark.tier("servers")


class Case(NamedTuple):
    """`output` and `status` are the script's under `flock`. `ours` is the output where we differ on purpose."""

    script: str
    output: str
    status: int = 0
    ours: str | None = None
    shell: str = "bash"
    #: With these the script runs on a terminal. Each is typed when the script has printed one more `?` there.
    keys: tuple[str, ...] = ()


def as_without_lock(setup, command, shell="bash"):
    script = f"{setup}; {command} >direct; $LOCK {command} >locked; diff direct locked && test -s locked && echo same"
    return Case(script, "same\n", shell=shell)


def killed_by(name):
    command = "sh -c 'echo >ready; exec sleep 600 >&- 2>&-'"
    script = f"ulimit -c 0; (read <ready; kill -{name} $$) & exec $LOCK {command}"
    return Case(script, "", -signal.Signals[f"SIG{name}"])


def group_killed_by(name, is_in_background, keys=()):
    """The lock must be released, since its session outlasts the test. `cat` ends when the job has."""
    job = '$LOCK sh -c "sleep 600 &"; echo; sleep 600' if is_in_background else '$LOCK sh -c "echo; exec sleep 600"'
    start = f"exec 2>/dev/null; set -m; sh -c '{job}' >ready & set +m; exec <ready; read"
    if keys:
        start += f"; {ASK}; read </dev/tty"
    return Case(f"{start}; kill -{name} -$!; cat; $LOCK echo free", "free\n", keys=keys)


def interrupted(command, shell="bash"):
    script = f"for step in 1 2; do echo $step; $LOCK sh -c '{command}'; done"
    return Case(script, "1\n", -signal.SIGINT, shell=shell, keys=("\x03",))


SIGNALS = "grep -e SigIgn -e SigBlk /proc/self/status"
ASK = "echo ? >/dev/tty"
#: Unlike a shell, it acts on Ctrl-C at any moment after its question.
SLEEP = 'exec $PYTHON -S -c "import os, signal as s; s.signal(2, {}); os.write(0, b\\"?\\"); os.read(0, 1)"'

CASES = {
    # Output
    "streams": Case("echo in | $LOCK sh -c 'cat; echo err >&2' 2>&1", "in\nerr\n"),
    "unread input": Case("seq 2 | { $LOCK sh -c 'read line'; cat; }", "2\n", shell="sh"),
    "filter": Case("$LOCK bash -c 'exec > >(gzip -9 >out.gz); seq 300000'; $LOCK zcat out.gz | tail -1", "300000\n"),
    "background child": Case(
        "$LOCK sh -c '(read x <go; echo late) & exit 3'; echo $?; $TRY true 2>&-; echo $?; echo >go; $LOCK echo next",
        "3\n75\nlate\nnext\n",
    ),
    "child in another session": Case(
        "$LOCK setsid -f sh -c 'read x <go; echo late'; echo >go; $LOCK echo next", "late\nnext\n"
    ),
    "captured beside a background child": Case(
        "out=$($LOCK sh -c 'cat go >/dev/null 2>&1 3>&- & echo now' 2>&1 3>&1); echo $out; echo >go", "now\n"
    ),
    "reader leaves": Case("$LOCK yes | head -1; echo ${PIPESTATUS[0]}", "y\n141\n"),
    # What the command inherits
    "descriptors": Case("$LOCK bash -c 'cat <&7 >&200' 7<<<seven 200>&1", "seven\n"),
    "no other descriptors": Case("$LOCK sh -c 'ls /proc/$$/fd; :'", "0\n1\n2\n3\n", ours="0\n1\n2\n"),
    "closed input": Case("$LOCK sh -c 'test -p /dev/stdin -o -c /dev/stdin -o -S /dev/stdin' <&-; echo $?", "1\n"),
    "closed output": Case("$LOCK sh -c 'echo lost || exit 4' <&- >&- 2>&-; echo $?", "4\n"),
    "environment": as_without_lock(
        r"export EMPTY= ODD=$'\xff\n='; unset LANG LC_ALL LC_CTYPE", "env -u _ -u ZNODED_TOKEN"
    ),
    "arguments": as_without_lock(":", r"printf '[%s]' '' 'a b' -- --help $'\xff' '*'"),
    "umask and limits": as_without_lock("umask 27; ulimit -n 99", "sh -c 'umask; ulimit -a; pwd; nice'", "sh"),
    "default signals": as_without_lock(":", SIGNALS),
    "ignored signals": as_without_lock("trap '' HUP INT QUIT TERM USR1 ALRM WINCH TSTP TTOU", SIGNALS),
    "blocked signals": Case(
        f"env --block-signal=TERM,USR2,RTMIN $LOCK {SIGNALS} | grep Blk", "SigBlk:\t0000000200004800\n"
    ),
    "ignored SIGCHLD": Case("env --ignore-signal=CHLD $LOCK sh -c 'exit 3'", "", 3),
    # Python ignores SIGPIPE before any of our code runs, so what the caller had set is unknown.
    "ignored SIGPIPE": Case("trap '' PIPE; $LOCK yes 2>&- | head -1; echo ${PIPESTATUS[0]}", "y\n1\n", ours="y\n141\n"),
    "nohup": Case(
        "set -m; nohup $LOCK sh -c 'echo >ready; cat go' & read <ready; kill -HUP %1; echo on >go; set +m; wait $!",
        "on\n",
    ),
    # Exit status
    "status": Case("$LOCK sh -c 'exit 255'", "", 255),
    "command dies of a signal": Case("$LOCK sh -c 'kill -INT $$'; echo $?; exec $LOCK sh -c 'kill $$'", "130\n", 143),
    "script without #!": Case("echo 'echo $1' >plain; chmod +x plain; $LOCK ./plain ran", "ran\n"),
    # These two are as in a shell.
    "not found": Case("$LOCK no-such-command 2>&-; echo $?", "69\n", ours="127\n"),
    "not executable": Case("touch plain; $LOCK ./plain 2>&-; echo $?", "69\n", ours="126\n"),
    "short wait, free": Case("$TRY echo a; $SOON echo b", "a\nb\n"),
    "short wait, held": Case("$LOCK sh -c '$TRY echo a; echo $?; $SOON echo b; echo $?' 2>/dev/null", "75\n75\n"),
    # Signals
    **{f"SIG{name}": killed_by(name) for name in ("HUP", "INT", "QUIT", "TERM", "USR1", "KILL")},
    "group is killed": group_killed_by("KILL", False),
    "group is killed, terminal": group_killed_by("KILL", False, keys=("\n",)),
    "group is killed, background child": group_killed_by("KILL", True),
    "group is terminated, background child": group_killed_by("TERM", True),
    # The command gets the signal too, and `znoded lock` waits for it. `flock` dies and leaves it running.
    "SIGTERM is handled": Case(
        "$LOCK sh -c 'trap \"exit 5\" TERM; echo >ready; until test -e end; do sleep 0.02 & wait; done' & "
        "read <ready; kill $!; wait $! 2>&-; echo $?; touch end",
        "143\n",
        ours="5\n",
    ),
    # A daemon would keep the lock for ever. If it has closed `flock`'s descriptor, it runs on without that lock.
    "daemon": Case(
        "$LOCK sh -c 'setsid sh -c \"echo \\$\\$ >ready; exec sleep 600\" >/dev/null 2>&1 3>&- & cat ready >pid' "
        "2>&1 | grep -o 'left a daemon'; $TRY echo free; kill $(cat pid) 2>&- && echo alive; :",
        "free\nalive\n",
        ours="left a daemon\nfree\n",
    ),
    # Terminals
    "terminal input": Case(f"$LOCK sh -c '{ASK}; head -1' | cat", "typed\n", keys=("typed\n",)),
    "Ctrl-C": interrupted(SLEEP.format("s.SIG_DFL")),
    "Ctrl-C, dash": interrupted(SLEEP.format("s.SIG_DFL"), "sh"),
    "Ctrl-C is handled": interrupted(SLEEP.format("lambda *_: os._exit(1)")),
    "Ctrl-Z": Case(
        f"set -m; $LOCK sh -c '{ASK}; read x; echo $x; exit 9'; echo $?; $TRY true; echo $?; {ASK}; fg >&2",
        "148\n75\ntyped\n",
        9,
        keys=("\x1a", "typed\n"),
    ),
    "read in the background": Case(
        f"set -m; $LOCK head -1 & wait $!; echo $?; {ASK}; fg >&2", "149\ntyped\n", keys=("typed\n",)
    ),
}


@pytest.fixture(scope="module")
def hosts(tmp_path_factory):
    with ServerProcess(tmp_path_factory.mktemp("flock"), "[limits]\nsession_timeout_max_ms = 600000\n") as server:
        yield server.address


def run(case, directory, variables):
    """The script's output and status. Without a terminal, the output includes standard error."""
    directory.mkdir()
    for name in ("ready", "go"):
        os.mkfifo(directory / name)
    keyboard, terminal = os.openpty()
    session = ["setsid", "--ctty"] if case.keys else ["setsid"]
    with subprocess.Popen(
        ["env", "--default-signal", *session, case.shell, "-c", case.script],
        cwd=directory,
        env={**variables, "PYTHON": sys.executable},
        stdin=terminal if case.keys else subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=terminal if case.keys else subprocess.STDOUT,
        text=True,
    ) as shell:
        try:
            for keys in case.keys:
                await_question(keyboard)
                os.write(keyboard, keys.encode())
            return shell.communicate(timeout=WAIT_TIMEOUT_S)[0], shell.returncode
        finally:
            with suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)
            os.close(keyboard)
            os.close(terminal)


def await_question(keyboard):
    screen = b""
    while not screen.endswith(b"?"):
        assert select.select([keyboard], [], [], WAIT_TIMEOUT_S)[0], screen
        screen += os.read(keyboard, 1)


@pytest.mark.parametrize("name", CASES)
def test_a_script_does_what_it_does_under_flock(hosts, tmp_path, name):
    case = CASES[name]
    flock = {"LOCK": "flock lock", "TRY": "flock -E 75 -n lock", "SOON": "flock -E 75 -w 0.001 lock"}
    assert run(case, tmp_path / "flock", os.environ | flock) == (case.output, case.status)
    lock = f"{sys.executable} -m znoded lock /{tmp_path.name} --timeout=600"
    ours = {"LOCK": f"{lock} --", "TRY": f"{lock} --wait=0 --", "SOON": f"{lock} --wait=0.001 --"}
    assert run(case, tmp_path / "ours", environment(hosts) | ours) == (case.ours or case.output, case.status)
