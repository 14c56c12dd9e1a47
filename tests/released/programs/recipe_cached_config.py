# Release: 0.5.0
# Needs: server ports
"""A cached configuration follows changes, ignores a bad value, and starts from its file without a server."""

import os
import time

from kazoo.client import KazooClient

from znoded.recipes import CachedConfig

client = KazooClient(os.environ["ZNODED_HOSTS"], timeout=120)
client.start(timeout=120)
client.create("/cached/workers", b"4", makepath=True)
options = {"validate": lambda znodes: int(znodes["workers"]), "cache_file": "config.json", "jitter_s": 0}
with CachedConfig(client, "/cached", timeout_s=120, **options) as config:
    assert config.value == 4
    client.set("/cached/workers", b"8")
    while config.value != 8:
        time.sleep(0.05)
    client.set("/cached/workers", b"many")
    while not config.error:
        time.sleep(0.05)
    assert (config.value, config.is_current) == (8, False)
client.stop()

down = "127.0.0.1:" + os.environ["FREE_PORTS"].split()[0]
with CachedConfig(down, "/cached", **options) as config:
    assert (config.value, config.is_current) == (8, False)
