"""The command that `znoded status` prints gives a running Curator all members again."""

import shlex
from pathlib import Path

import pytest

from tests.cli.running import Znoded
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import free_port
from tests.support.waiting import wait_until
from tests.systems.interop.java_programs import compile_java, curator_class_path
from tests.systems.interop.programs import Conversation
from znoded.cli.cluster.address_checks import probe_addresses, published_at_hosts
from znoded.cli.connection.zk_client import Connection

pytestmark = pytest.mark.tier("interop")


def test_curator_keeps_its_lock_after_the_mend(parts, tmp_path, tmp_path_factory):
    libraries = curator_class_path(parts)
    java = compile_java(parts, libraries, Path(__file__).parent, tmp_path_factory.mktemp("classes"))
    with CellProcesses(tmp_path, lambda _: "") as members:
        first, peers, closed = members[0], members.peer_addresses, f"127.0.0.1:{free_port()}"
        znoded, token = Znoded(first.address), ("--data-dir", first.data_dir)

        def warnings():
            return [each["message"] for each in znoded.json("status")["warnings"] if each["kind"] == "addresses"]

        wait_until(lambda: znoded("status").status == 0)
        assert warnings() == []
        znoded.ok("members", "add", f"server.2={peers[1]}", f"server.3={peers[2]};{closed}", "--force", *token)
        with Conversation([*java, "AddressesProgram", first.address]) as curator:
            curator.say(f"{first.address},{closed}", f"^holds {first.port}$")
            (warning,) = warnings()
            assert f"member 2 has no client address, {closed} of member 3 is closed" in warning
            assert warning in znoded.ok("status", "--strict", terminal=True)
            without_admin = Connection(first.address)
            without_admin.query_cluster_id()
            assert probe_addresses(published_at_hosts(without_admin)).warnings() == [("addresses", warning)]

            znoded.ok(*shlex.split(warning.partition(": znoded ")[2]), *token)
            assert warnings() == []
            curator.say(members.hosts, "^holds ")
            first.kill()
            curator.say(members.hosts, f"^holds (?!{first.port})")
