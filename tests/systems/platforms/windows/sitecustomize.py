"""On PYTHONPATH, it takes from each Python process the modules, calls and paths that Windows lacks.

`sys.platform` stays, since libraries would then load Windows' own modules.
"""

import asyncio  # noqa: F401  Its POSIX half needs some of these names when it is imported.
import importlib
import os
import re
import select
import selectors
import signal
import socket
import sys
import time

MODULES = "fcntl resource pwd grp termios tty pty syslog readline"
#: The beginnings of the names.
MISSING = {
    os: """fork register_at_fork posix_ POSIX_ [gs]ete?[ug]id [gs]etpg setsid getsid killpg wait[34i] wait$ [fl]?chown
        fchmod fdatasync pread pwrite sysconf statvfs uname ctermid pipe2 eventfd memfd_ sched_ mkfifo environb
        O_(CLOEXEC|DIRECTORY|NOFOLLOW|NONBLOCK|TMPFILE|ASYNC)""",
    select: "e?poll E?POLL PIPE_BUF",
    signal: "SIG(?!ABRT|FPE|ILL|INT|SEGV|TERM|_DFL|_IGN) alarm pause pthread_ sig[a-z]*wait [gs]etitimer siginterrupt",
    socket: "AF_UNIX send_fds recv_fds SCM_ SO_(REUSEPORT|PEERCRED) MSG_DONTWAIT TCP_USER_TIMEOUT",
    time: "clock_ CLOCK_ tzset",
}
NO_FOLDERS = ("/proc/", "/sys/", "/dev/fd/", "/dev/shm/")


def check_path(path):
    if isinstance(path, str | bytes | os.PathLike) and (os.fsdecode(path) + "/").startswith(NO_FOLDERS):
        raise FileNotFoundError(path)


def stat(path, *arguments, real=os.stat, **options):
    check_path(path)
    return real(path, *arguments, **options)


def socketpair(real=socket.socketpair, family=socket.AF_UNIX):
    return real(family)


os.stat, socket.socketpair = stat, socketpair
sys.addaudithook(lambda event, arguments: event in ("open", "os.listdir") and check_path(arguments[0]))
sys.modules.update(dict.fromkeys(MODULES.split()))
for module, names in MISSING.items():
    for name in filter(re.compile("|".join(names.split())).match, dir(module)):
        delattr(module, name)
importlib.reload(selectors)
