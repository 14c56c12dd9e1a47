"""Holds a lock, creates numbered znodes, and prints each acknowledged number. Arguments: hosts, session seconds."""

import itertools
import sys
import time
from contextlib import suppress

from kazoo.client import KazooClient
from kazoo.exceptions import NodeExistsError
from kazoo.retry import KazooRetry

if __name__ == "__main__":
    files = {"ca": "ca.crt", "certfile": "kazoo.crt", "keyfile": "kazoo.key"}
    client = KazooClient(sys.argv[1], timeout=int(sys.argv[2]), use_ssl=True, check_hostname=True, **files)
    client.start()
    client.Lock("/locks/kazoo").acquire()
    retry = KazooRetry(max_tries=-1, max_delay=1, ignore_expire=False)
    for number in itertools.count():
        with suppress(NodeExistsError):  # an earlier attempt made it
            retry(client.create, f"/writes/kazoo/{number}", makepath=True)
        print(number, flush=True)
        time.sleep(0.2)
