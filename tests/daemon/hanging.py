"""A `sitecustomize` for a real server, on which a folder, the resolver and the user database hang on demand.

They hang while a file of their name exists in $HANGING. That folder's file `reactor` collects the files and names that
the reactor's thread asks for while the file exists.
"""

import os
import pwd
import signal
import socket
import sys
import threading
import time

FOLDER = os.environ["HANGING"]
MOUNT = f"{FOLDER}/mount"
stat, getaddrinfo, getpwuid = os.stat, socket.getaddrinfo, pwd.getpwuid


def is_on(name):
    return os.access(f"{FOLDER}/{name}", os.F_OK)


def wait_for(kind, what):
    if threading.current_thread() is threading.main_thread() and is_on("reactor"):
        descriptor = os.open(f"{FOLDER}/reactor", os.O_WRONLY | os.O_APPEND)
        os.write(descriptor, f"{what}\n".encode())
        os.close(descriptor)
    if is_on(kind):
        # As in a call to a hung mount, no signal handler runs.
        before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
        while is_on(kind):
            time.sleep(0.05)
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def on_path(path):
    if isinstance(path, str | os.PathLike) and (path := os.fspath(path)) != f"{FOLDER}/reactor":
        wait_for("files" if path.startswith(MOUNT) else "nothing", path)


def audit(event, arguments):
    if event in ("open", "os.listdir", "os.scandir"):
        on_path(arguments[0])


def hanging_stat(path, *rest, **named):
    on_path(path)
    return stat(path, *rest, **named)


def hanging_getaddrinfo(host, *rest, **named):
    if str(host).endswith(".test"):
        wait_for("names", host)
        host = "127.0.0.1"
    return getaddrinfo(host, *rest, **named)


def hanging_getpwuid(uid):
    wait_for("users", "the user database")
    return getpwuid(uid)


sys.addaudithook(audit)
os.stat, socket.getaddrinfo, pwd.getpwuid = hanging_stat, hanging_getaddrinfo, hanging_getpwuid
