"""A Spring Boot application with Spring Cloud Zookeeper, and both Python libraries, find each other's instances."""

import asyncio
from pathlib import Path

import pytest

from tests.support.waiting import wait_until
from tests.systems.interop.java_programs import compile_java, maven_class_path
from tests.systems.interop.programs import Conversation
from znoded.client.asyncio_io import asyncio_client
from znoded.recipes import Discovery, Registration
from znoded.testing import Server

pytestmark = pytest.mark.tier("interop")


PATH = "/services/billing"
LIBRARIES = (
    "org.springframework.cloud:spring-cloud-zookeeper-discovery:4.1.2",
    "org.springframework.cloud:spring-cloud-loadbalancer:4.1.4",
    "org.springframework.boot:spring-boot-autoconfigure:3.2.7",
    "org.apache.curator:curator-x-discovery:5.1.0",
    "com.fasterxml.jackson.core:jackson-databind:2.17.2",
)
PROPERTIES = {
    "spring.application.name": "billing",
    "loadbalancer.client.name": "billing",
    "spring.cloud.zookeeper.discovery.instance-host": "java",
    "spring.cloud.zookeeper.discovery.instance-id": "java",
    "spring.cloud.zookeeper.discovery.metadata.zone": "j",
}


@pytest.fixture(scope="module")
def server():
    with Server(config={"tree": {"sweep_interval_ms": 100}}) as server:
        yield server


@pytest.fixture(scope="module")
def spring(parts, server, tmp_path_factory):
    """Return a function that has Spring obey a line."""
    sources = Path(__file__).parent / "spring"
    java = compile_java(parts, maven_class_path(parts, *LIBRARIES), sources, tmp_path_factory.mktemp("spring"))
    properties = PROPERTIES | {"spring.cloud.zookeeper.connect-string": server.hosts}
    with Conversation([*java, "SpringService", *(f"--{key}={value}" for key, value in properties.items())]) as program:
        yield lambda line: program.say(line, "^done")


@pytest.mark.parametrize(
    ("address", "options", "text"),
    [
        ("p", {"port": 1}, "http://p:1=null"),
        ("p", {"port": 1, "payload": {"zone": "a"}}, "http://p:1=null"),
        ("p", {"port": 1, "payload": 7, "metadata": {"zone": "a"}}, "http://p:1=a"),
        ("p", {"port": 1, "ssl_port": 2, "payload": "text"}, "https://p:2=null"),
        ("p", {"ssl_port": 2}, "https://p:2=null"),
        ("p", {}, "http://p=null"),
        ("2001:db8::1", {"port": 1}, "http://[2001:db8::1]:1=null"),
        ("fe80::1%br-0", {"port": 1}, "http://[fe80::1]:1=null"),
        ("no host_{name}", {"port": 1}, "http://no%20host_%7Bname%7D:1=null"),
    ],
)
def test_spring_finds_an_instance_and_forgets_its_service(server, spring, address, options, text):
    with Registration(server.hosts, PATH, address, **options):
        spring(f"balancer {{{text}}}")
    spring("services []")


@pytest.mark.parametrize("metadata", [None, {"zone": "a"}])
def test_spring_and_curator_follow_an_update_and_a_drain(server, spring, metadata):
    async def main():
        async with asyncio_client(server.api_hosts) as client, client.register(PATH, "p", 1) as registration:
            await registration.update(payload={"load": 1}, metadata=metadata)
            await asyncio.to_thread(spring, "balancer {http://p:1=%s}" % ("a" if metadata else "null"))
            await asyncio.to_thread(spring, "provider 1")
            await registration.drain()
            await asyncio.to_thread(spring, "balancer {}")
            await asyncio.to_thread(spring, "provider 0")

    asyncio.run(main())


def test_python_finds_springs_instance_until_it_is_drained(server, spring):
    with Discovery(server.hosts, PATH) as found, Registration(server.hosts, PATH, "p", 1, payload=[1]) as own:
        spring("register")
        spring("balancer {http://java:8080=j, http://p:1=null}")
        wait_until(lambda: len(found.instances) == 2)
        java = found.instances[0]
        assert (java.address, java.port, java.metadata) == ("java", 8080, {"zone": "j", "instance_status": "UP"})
        assert java.payload["name"] == "billing"
        spring("status OUT_OF_SERVICE")
        wait_until(lambda: found.instances == (own.instance,))
