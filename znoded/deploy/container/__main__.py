"""`python -m znoded.deploy.container COMMAND...`, which the image's `/docker-entrypoint.sh` runs.

Health checks come every few seconds, so the server's modules are imported only by the commands that need them.
"""

from __future__ import annotations

import os
import signal
import sys

from znoded.deploy.container import ContainerError, probes, warn

SERVE = ["zkServer.sh", "start-foreground"]
NOT_FOUND = 127


def main(command: list[str]) -> int:
    """Run the container's command. Returns the exit status."""
    if os.getpid() == 1:  # the kernel drops signals for which PID 1 has no handler
        signal.signal(signal.SIGTERM, lambda number, _frame: os._exit(128 + number))
    if not command or command[0].startswith("-"):
        command = [*SERVE, *command]
    try:
        return _run(os.path.basename(command[0]), command)
    except ContainerError as error:
        warn(str(error))
    except OSError as error:
        warn(f"{error.filename}: {error.strerror}" if error.filename else str(error))
    return 1


def _run(name: str, command: list[str]) -> int:
    arguments = command[1:]
    if name == "healthcheck":
        return probes.health()
    if name == "zkServer.sh" and arguments[:1] == ["status"]:
        return probes.status()

    from znoded.command import main as znoded
    from znoded.deploy.container import start

    if name == "zkCli.sh":
        return znoded(probes.zk_cli_arguments(arguments))
    if name == "zkServer.sh":
        if arguments[:1] != SERVE[1:]:
            raise ContainerError("zkServer.sh takes only start-foreground and status in this image")
        return znoded(["serve", *start.prepare_server(arguments[1:])])
    start.prepare_program(name, arguments)
    if name == "znoded":
        return znoded(arguments)
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # Python ignores SIGPIPE, and exec would pass that on
    try:
        os.execvp(command[0], command)
    except FileNotFoundError:
        warn(f"{command[0]}: no such program; a subcommand is run as `znoded SUBCOMMAND`")
        return NOT_FOUND


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
