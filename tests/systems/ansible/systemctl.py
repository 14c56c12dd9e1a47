#!/usr/bin/python3 -IS
"""A stand-in for systemctl and journalctl on a test machine. It knows only znoded.service, and has no sandbox."""

import os
import pwd
import select
import shlex
import signal
import socket
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

UNIT = Path("/etc/systemd/system/znoded.service")
ENABLED = Path("/etc/systemd/system/znoded.enabled")
JOURNAL = Path("/var/log/journal")
#: A line for each change of the unit's state: the time, the state, and the process that runs.
STATES = Path("/var/log/states")
LOADED, STOP, NOTIFY = (Path("/run", name) for name in ("znoded.service", "stop", "notify"))
PAUSE_S = 0.05


def values(key):
    return [line.partition("=")[2] for line in LOADED.read_text().splitlines() if line.startswith(f"{key}=")]


def states():
    return [line.split()[1] for line in STATES.read_text().splitlines()]


def state():
    return ["inactive", *states()][-1]


def main_pid():
    return int(["0", *STATES.read_text().split()][-1])


def enter(new_state, pid=0):
    with STATES.open("a") as file:
        file.write(f"{time.monotonic()} {new_state} {pid}\n")


def prefixes(command):
    return command.partition("/")[0]


def spawn(command, user):
    environment = {"PATH": os.defpath, "HOME": user.pw_dir, "USER": user.pw_name, "NOTIFY_SOCKET": str(NOTIFY)}
    environment.update(each.split("=", 1) for each in values("Environment"))
    identity = {} if "+" in prefixes(command) else {"user": user.pw_uid, "group": user.pw_gid, "extra_groups": []}
    arguments, umask = shlex.split(command.lstrip("-+")), int(*values("UMask"), 8)
    return subprocess.Popen(arguments, env=environment, cwd="/", umask=umask, process_group=0, **identity)


def make_directories(user):
    """Make the unit's directories. Like systemd, change the owner of their content only if theirs is wrong."""
    for key, parent in ("StateDirectory", "/var/lib"), ("LogsDirectory", "/var/log"):
        directory = Path(parent, *values(key))
        directory.mkdir(exist_ok=True)
        directory.chmod(int(*values(f"{key}Mode"), 8))
        if (directory.stat().st_uid, directory.stat().st_gid) != (user.pw_uid, user.pw_gid):
            subprocess.run(["chown", "-R", f"{user.pw_name}:", directory], check=True)


def run_once(notifications):
    """Run the unit's commands until the server exits or is stopped; return whether they succeeded."""
    user = pwd.getpwnam(*values("User"))
    make_directories(user)
    if any(spawn(command, user).wait() and "-" not in prefixes(command) for command in values("ExecStartPre")):
        return False
    server = spawn(*values("ExecStart"), user)
    while server.poll() is None and not STOP.exists():
        message = notifications.recv(4096) if select.select([notifications], [], [], 4 * PAUSE_S)[0] else b""
        if b"READY=1" in message and state() == "activating":
            enter("active", server.pid)
    enter("deactivating", server.pid)
    with suppress(ProcessLookupError, subprocess.TimeoutExpired):
        os.killpg(server.pid, signal.SIGTERM)
        server.wait(int(*values("TimeoutStopSec")))
    with suppress(ProcessLookupError):
        os.killpg(server.pid, signal.SIGKILL)
    return server.wait() in (0, -signal.SIGTERM)


def supervise():
    NOTIFY.unlink(missing_ok=True)
    notifications = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    notifications.bind(str(NOTIFY))
    NOTIFY.chmod(0o666)
    try:
        while not STOP.exists() and not run_once(notifications):
            enter("failed")
            time.sleep(int(*values("RestartSec")))
            enter("activating")
    finally:
        enter("inactive")


def start():
    if state() == "active":
        return 0
    before = len(states())
    if state() == "inactive":
        STOP.unlink(missing_ok=True)
        enter("activating")
        with JOURNAL.open("a") as log:
            command = [sys.argv[0], "supervise"]
            subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
    while not (outcomes := {"active", "failed", "inactive"}.intersection(states()[before:])):
        time.sleep(PAUSE_S)
    return 0 if "active" in outcomes else "Job for znoded.service failed."


def stop():
    STOP.touch()
    while state() != "inactive":
        time.sleep(PAUSE_S)


def show(options):
    properties = {"Version": 252, "ActiveState": state(), "MainPID": main_pid()}
    for name in options["--property"].split(",") if "--property" in options else properties:
        print(properties[name] if "--value" in options else f"{name}={properties[name]}")


def systemctl(words, options):
    match words:
        case ["supervise"]:
            supervise()
        case ["show", *_]:
            show(options)
        case ["daemon-reload"]:
            LOADED.unlink(missing_ok=True)
            if UNIT.exists():
                LOADED.write_text(UNIT.read_text())
        case ["is-active", "znoded"]:
            if "--quiet" not in options:
                print(state())
            return 0 if state() == "active" else 3
        case ["is-enabled", "znoded"]:
            return 0 if ENABLED.exists() else 1
        case _ if not LOADED.exists():
            return "Unit znoded.service not loaded."
        case ["enable", "znoded"]:
            ENABLED.touch()
            return start() if "--now" in options else 0
        case ["disable", "znoded"]:
            ENABLED.unlink(missing_ok=True)
            return stop() if "--now" in options else 0
        case ["start", "znoded"]:
            return start()
        case ["stop", "znoded"]:
            stop()
        case ["restart", "znoded"]:
            stop()
            return start()
        case _:
            return f"the stand-in for systemctl does not know {words}"
    return 0


def main(program, *arguments):
    options = dict(each.partition("=")[::2] for each in arguments if each.startswith("-"))
    if program.endswith("journalctl"):
        os.execvp("tail", ["tail", "--lines", options.get("--lines", "+1"), JOURNAL])
    return systemctl([each.removesuffix(".service") for each in arguments if not each.startswith("-")], options)


if __name__ == "__main__":
    sys.exit(main(*sys.argv))
