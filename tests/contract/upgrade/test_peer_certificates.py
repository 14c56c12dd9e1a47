"""Certificates that do not name the members' hosts: a cluster that 0.1 created warns, a new one refuses."""

import pytest

from tests.contract.stored.fixtures import unpack
from tests.contract.upgrade.workload import connected
from tests.support.cluster_processes import CellProcesses
from tests.support.waiting import wait_until
from znoded.command import main

pytestmark = pytest.mark.tier("releases")


MISMATCH = "the certificate of member 3 is for billing.invalid, not for its host"


def cluster(home, third):
    """Members 1 and 2 have the right certificate. Member 3 has `third.crt`, a copy of the one named."""
    main(["certs", str(home), "--hosts", "127.0.0.1,billing.invalid"])
    copy_to_third(home, third)

    def toml(number):
        own = home / ("third" if number == 3 else "member-1")
        return f'[cluster.tls]\ncertificate = "{own}.crt"\nprivate_key = "{own}.key"\nca = "{home}/ca.crt"\n'

    return CellProcesses(home, toml)


def copy_to_third(home, name):
    for suffix in ("crt", "key"):
        (home / f"third.{suffix}").write_bytes((home / f"{name}.{suffix}").read_bytes())


def test_a_cluster_that_0_1_created_serves_and_warns(tmp_path):
    members, files = cluster(tmp_path, "member-2"), unpack("0.1", "cluster", tmp_path)
    for number, member in enumerate(members, 1):
        (files / f"killed-{number}").rename(member.data_dir)
    with members:
        with connected(members[2].address) as client:
            client.create("/upgraded")
        wait_until(lambda: MISMATCH in members[0].log_path.read_text())
        assert "this cluster was created by znoded 0.1" in members[0].log_path.read_text()


def test_a_new_cluster_refuses_until_the_certificate_is_right(tmp_path):
    with cluster(tmp_path, "member-1") as members:
        members[2].stop()
        copy_to_third(tmp_path, "member-2")
        members[2].launch()
        wait_until(lambda: f"refused: {MISMATCH} 127.0.0.1" in members[0].log_path.read_text())
        assert not members[2].serves()
        copy_to_third(tmp_path, "member-1")
        members[2].wait_until_it_serves()
        assert "znoded 0.1" not in members[0].log_path.read_text()
