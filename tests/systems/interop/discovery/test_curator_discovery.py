"""Curator's ServiceDiscovery and both Python libraries find each other's instances."""

import asyncio
import subprocess
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from tests.support.waiting import wait_until
from tests.systems.interop.java_programs import VARIANTS, compile_java, maven_class_path
from tests.systems.interop.programs import Conversation
from znoded.client.asyncio_io import asyncio_client
from znoded.recipes import Discovery, Instance, Registration
from znoded.testing import Server

pytestmark = pytest.mark.tier("interop")


PATH = "/services/billing"
#: Each payload, and how Java prints it.
PAYLOADS = [
    (None, "null"),
    ("text", "null"),
    ({"zone": "a"}, "null"),
    ({"zone": "a", "tags": [1], "@class": "java.util.HashMap"}, "{zone=a, tags=[1]}"),
    ({"zone": "b", "@class": "Service$Details"}, "Details(b)"),
]
JAVA = Instance("j:1", "j", 1, 2, {"@class": "Service$Details", "zone": "java"})


@pytest.fixture(params=VARIANTS)
def java(request, parts, tmp_path):
    curator, client = VARIANTS[request.param]
    libraries = f"org.apache.curator:curator-x-discovery:{curator}", f"org.apache.zookeeper:zookeeper:{client}"
    return compile_java(parts, maven_class_path(parts, *libraries), Path(__file__).parent, tmp_path)


@pytest.mark.tier("ci", only=["newest"])
def test_each_side_finds_and_replaces_the_instances_of_the_other(java):
    async def over_http():
        async with asyncio_client(server.api_hosts) as client:
            assert (await client.discover(PATH).start()).instances == (JAVA,)
            async with client.register(PATH, "j", 1, payload={"@class": "java.util.HashMap", "from": "http"}):
                await asyncio.to_thread(curator.say, "[billing/j:1 j 1 null {from=http}]", "^done")

    with Server() as server, Conversation([*java, "Service", server.hosts]) as curator:
        with Discovery(server.hosts, PATH) as found:
            curator.say("[]", "^done")
            with Registration(server.hosts, PATH, "p", 1, ssl_port=2):
                for payload, text in PAYLOADS:  # each is a restart of that instance
                    with Registration(server.hosts, PATH, "p", 1, payload=payload):
                        curator.say(f"[billing/p:1 p 1 null {text}]", "^done")
                    curator.say("[billing/p:1 p 1 2 null]", "^done")
            curator.say("register j:1", "^done")
            wait_until(lambda: found.instances == (JAVA,))
        asyncio.run(over_http())
        curator.say("[]", "^done")


@pytest.mark.parametrize("curator", ["2.7.1", "2.13.0", "4.3.0", *(each for each, _ in VARIANTS.values())])
def test_every_curator_reads_our_entries_with_any_payload_class(parts, tmp_path, curator):
    libraries = maven_class_path(parts, f"org.apache.curator:curator-x-discovery:{curator}")
    java = compile_java(parts, libraries, Path(__file__).parent / "classes", tmp_path)
    entries = []
    with Server() as server, Registration(server.hosts, PATH, "p", 1) as registration:
        client = KazooClient(server.hosts)
        client.start()
        for payload in (None, {"zone": "ä {port}", "in": {"@class": "Missing"}}, [1], "text", 10**2000, 1.5, True):
            entries.append(client.get(f"{PATH}/p:1")[0])
            registration.update(payload=payload)
        entries.append(client.get(f"{PATH}/p:1")[0])
        client.stop()
        client.close()
    done = subprocess.run([*java, "PayloadClasses"], input=b"\n".join(entries), capture_output=True, timeout=120)
    assert done.stdout.split() == [b"http://p:1"] * len(entries), done.stderr.decode()
