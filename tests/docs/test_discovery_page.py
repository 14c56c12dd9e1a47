"""The examples of docs/develop/service-discovery.md."""

import re

from tests.support.server_process import ROOT
from tests.support.waiting import wait_until
from znoded.testing import Server

PAGE = (ROOT / "docs" / "develop/service-discovery.md").read_text()


def test_an_instance_is_found_returns_after_an_expiry_and_leaves():
    names = {}
    with Server() as server:
        try:
            for block in re.findall(r"^```python\n(.*?)^```$", PAGE, re.M | re.S):
                exec(block.replace("127.0.0.1:2181", server.hosts), names)
            instance, client, addresses = names["server"], names["client"], names["addresses"]
            wait_until(lambda: addresses == ["10.0.0.7:8000"])
            path = names["entry"].create_path
            old = wait_until(lambda: client.retry(client.exists, path))
            server.expire_session(instance)
            wait_until(lambda: (stat := client.retry(client.exists, path)) and stat.czxid > old.czxid)
            wait_until(lambda: addresses == ["10.0.0.7:8000"])
            instance.stop()
            wait_until(lambda: not addresses)
        finally:
            for name in {"server", "client"} & set(names):
                names[name].stop()
                names[name].close()
