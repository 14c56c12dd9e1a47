# Page: reference/process.md
"""A program that runs a member keeps its own name resolver, and its stop waits for its own jobs in the thread pool."""

import copy
import os
import time

from kazoo.client import KazooClient
from twisted.internet import reactor
from twisted.internet.threads import deferToThread

from znoded.service import Options, makeService

port = os.environ["FREE_PORTS"].split()[0]
done = []


def write():
    client = KazooClient(f"127.0.0.1:{port}", timeout=40, connection_retry={"max_tries": -1, "max_delay": 0.2})
    client.start(120)
    done.append(client.create("/colour"))
    client.stop()


def long_job():
    reactor.callFromThread(reactor.stop)
    time.sleep(5)
    done.append("job")


reactor.installNameResolver(resolver := copy.copy(reactor.nameResolver))
options = Options()
options.parseOptions(["--admin=", f"--client=tcp:{port}:interface=127.0.0.1"])
service = makeService(options)
service.startService()
reactor.addSystemEventTrigger("before", "shutdown", service.stopService)
reactor.callWhenRunning(lambda: deferToThread(write).addBoth(lambda _: deferToThread(long_job)))
reactor.run()
assert (done, reactor.nameResolver) == (["/colour", "job"], resolver), (done, reactor.nameResolver)
