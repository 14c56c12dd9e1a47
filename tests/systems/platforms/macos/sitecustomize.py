"""On PYTHONPATH, it takes from each Python process on Linux what macOS lacks, and gives it macOS's limits."""

import errno
import fcntl
import importlib
import mmap
import os
import re
import resource
import select
import selectors
import signal
import socket
import sys
import sysconfig
import time
import types

#: The beginnings of the names.
MISSING = {
    os: """fdatasync posix_fa POSIX_FADV sched_[gs]et sched_param sched_rr SCHED_BATCH SCHED_IDLE waitid pidfd_ P_PIDFD
        pipe2 eventfd EFD_ memfd_ MFD_ RWF_ O_TMPFILE O_DIRECT$ O_NOATIME O_PATH splice copy_file_range getrandom
        [gs]etres[ug]id [a-z]+xattr unshare setns timerfd_""",
    select: "epoll EPOLL POLLRDHUP",
    signal: "sigwaitinfo sigtimedwait pidfd_ SIGRT SIGPWR SIGPOLL",
    socket: """TCP_(USER_TIMEOUT|KEEPIDLE|INFO|CONGESTION|QUICKACK|CORK|DEFER_ACCEPT) SOCK_(CLOEXEC|NONBLOCK) MSG_MORE
        SO_(PEERCRED|PASSCRED|DOMAIN|PROTOCOL|MARK|PRIORITY) AF_NETLINK MSG_CMSG_CLOEXEC""",
    fcntl: "F_(SETSIG|[GS]ETPIPE_SZ|OFD_|ADD_SEALS|NOTIFY)",
    resource: "prlimit RLIMIT_(MSGQUEUE|NICE|RT|SIGPENDING)",
    time: "CLOCK_(BOOTTIME|TAI) pthread_getcpuclockid",
    mmap: "MAP_POPULATE MADV_(HUGEPAGE|DONTFORK|DONTDUMP)",
}
NO_FOLDERS = ("/proc/", "/sys/", "/dev/shm/", "/run/")
NO_FUNCTIONS = ("prctl", "mallopt", "malloc_trim")
FIRST_FILES, MAX_FILES, SOCKET_PATH_BYTES = 256, 10_240, 103
F_FULLFSYNC = 51


def fail(number):
    raise OSError(number, os.strerror(number))


def check_path(path):
    if isinstance(path, str | bytes | os.PathLike) and (os.fsdecode(path) + "/").startswith(NO_FOLDERS):
        fail(errno.ENOENT)


def audit(event, arguments):
    if event in ("open", "os.listdir", "os.scandir"):
        check_path(arguments[0])
    elif event == "ctypes.dlsym" and arguments[1] in NO_FUNCTIONS:
        raise AttributeError(arguments[1])
    elif event == "socket.__new__" and arguments[2] == socket.SOCK_SEQPACKET:
        fail(errno.EPROTONOSUPPORT)
    elif event in ("socket.bind", "socket.connect", "socket.sendto"):
        address = arguments[1]
        if isinstance(address, tuple):
            if address[0].startswith("127.") and address[0] != "127.0.0.1":
                fail(errno.EADDRNOTAVAIL)
        elif os.fsencode(address).startswith(b"\0") or len(os.fsencode(address)) > SOCKET_PATH_BYTES:
            fail(errno.ENOENT)


def stat(path, *arguments, real=os.stat, **options):
    check_path(path)
    return real(path, *arguments, **options)


def getsockopt(self, level, option, *arguments, real=socket.socket.getsockopt):
    if (level, option) == (socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
        fail(errno.ENOPROTOOPT)
    return real(self, level, option, *arguments)


def getrlimit(which, real=resource.getrlimit):
    return (real(which)[0], resource.RLIM_INFINITY) if which == resource.RLIMIT_NOFILE else real(which)


def setrlimit(which, limits, real=resource.setrlimit, hard=resource.getrlimit(resource.RLIMIT_NOFILE)[1]):
    if which == resource.RLIMIT_NOFILE:
        if not 0 <= limits[0] <= MAX_FILES:
            raise ValueError("current limit exceeds maximum limit")
        limits = (limits[0], hard)
    real(which, limits)


def control(descriptor, command, *arguments, real=fcntl.fcntl, flush=os.fsync):
    return flush(descriptor) if command == F_FULLFSYNC else real(descriptor, command, *arguments)


def fsync(descriptor):
    raise AssertionError("fsync leaves the data in the drive's cache")


def become_macos():
    for module, names in MISSING.items():
        for name in filter(re.compile("|".join(names.split())).match, dir(module)):
            delattr(module, name)
    importlib.reload(selectors)
    del os.sysconf_names["SC_AVPHYS_PAGES"]
    os.stat, os.fsync, socket.socket.getsockopt = stat, fsync, getsockopt
    fcntl.fcntl, fcntl.F_FULLFSYNC = control, F_FULLFSYNC
    resource.getrlimit, resource.setrlimit = getrlimit, setrlimit
    setrlimit(resource.RLIMIT_NOFILE, (FIRST_FILES, resource.RLIM_INFINITY))
    sys.addaudithook(audit)

    # The standard library itself is still Linux's.
    sysconfig.get_config_vars()
    proxies = sys.modules["_scproxy"] = types.ModuleType("_scproxy")
    proxies._get_proxies = proxies._get_proxy_settings = dict
    sys.platform = "darwin"


if sys.platform == "linux":
    become_macos()
