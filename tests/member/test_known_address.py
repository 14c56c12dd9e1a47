"""Real members whose clients must log in while peers prove nothing, and servers without a login beside them."""

import shutil
from contextlib import closing

import pytest

from tests.cli.running import Znoded
from tests.support.machines import NEW, OLD, Machines
from tests.support.waiting import wait_for_text, wait_until
from znoded.zab_raft.replica.recovery.repair import Stage, note_repair
from znoded.zab_raft.storage.directory import DataDirectory

pytestmark = pytest.mark.tier("servers")


LOGIN = 'auth.require = ["digest"]\n'
OWNER = "--auth", "digest:owner:example"
WAYS_OUT = "run `znoded members replace {} NEW_SERVER_LINE`, or give all members a cluster.secret_file"


class Cluster(Machines):
    """Machines 1 to 3 require a login, and the others do not. `lines` has further settings by machine."""

    def __init__(self, directory, common="", role="voter"):
        self.lines = dict.fromkeys(OLD, LOGIN)
        super().__init__(directory, lambda machine: f"{self.lines.get(machine, '')}{common}", role)

    def lose_third(self):
        for server in [self.launch(machine, OLD) for machine in OLD]:
            server.wait_until_it_serves()
        Znoded(self.servers[1].address).ok("create", "/kept", "protected-value", *OWNER)
        self.await_tree(3)
        self.servers[3].kill()

    def await_tree(self, machine):
        self.servers[machine].wait_until_it_serves()
        assert Znoded(self.servers[machine].address).ok("get", "/kept", *OWNER) == "protected-value"

    def await_refusal(self, machine, number=3):
        """Wait until both sides have logged the ways out, and check that the machine has got nothing."""
        server, text = self.servers[machine], WAYS_OUT.format(number)
        wait_for_text(server.log_path, text)
        wait_until(lambda: any(text in self.servers[each].log() for each in (1, 2)))
        assert not server.serves()
        files = [each for each in server.data_dir.rglob("*") if each.is_file() and "damaged" not in each.parts]
        assert not any(b"protected-value" in each.read_bytes() for each in files)

    def launch_as(self, machine, peer, listed):
        """Start a machine that listens at its own address, and has `peer` in its own line."""
        own = self.peers[machine]
        self.lines[machine] = f'cluster.listen = "{own}"\n'
        self.peers[machine] = peer
        self.launch(machine, listed)
        self.peers[machine] = own


def test_an_empty_server_at_another_address_waits_for_the_command(tmp_path):
    with Cluster(tmp_path) as machines:
        machines.lose_third()
        machines.launch(4, NEW)
        machines.await_refusal(4)
        machines.replace_by_command(4)
        machines.await_tree(4)


def test_with_a_secret_the_refused_server_heals_by_itself(tmp_path):
    with Cluster(tmp_path) as machines:
        machines.lose_third()
        machines.launch(4, NEW)
        machines.await_refusal(4)
        (tmp_path / "secret").write_text("a-secret-that-all-members-share")
        (tmp_path / "secret").chmod(0o600)
        for machine, listed in (1, OLD), (2, OLD), (4, NEW):
            machines.lines[machine] = f'{LOGIN}cluster.secret_file = "{tmp_path}/secret"\n'
            machines.launch(machine, listed)
        machines.await_tree(4)


@pytest.mark.parametrize("host", ["127.0.0.3", "0.0.0.0"])
def test_a_wiped_member_at_its_address_heals_by_itself(tmp_path, host):
    with Cluster(tmp_path) as machines:
        machines.lose_third()
        shutil.rmtree(machines.servers[3].data_dir)
        machines.launch_as(3, machines.peers[3].replace("127.0.0.3", host), OLD)
        machines.await_tree(3)
        assert "NEW_SERVER_LINE`, or give" not in machines.servers[3].log()


@pytest.mark.parametrize(
    ("role", "common"), [("voter", ""), ("learner", ""), ("voter", "hold_feature_level = 3\n")], ids=str
)
def test_the_place_of_a_member_that_has_not_started_is_kept_for_its_address(tmp_path, role, common):
    with Cluster(tmp_path, common, role) as machines:
        machines.lose_third()
        machines.replace_by_command(4)
        machines.launch(5, {**OLD, 3: 5})
        machines.await_refusal(5)
        machines.launch(4, NEW)
        machines.await_tree(4)


def test_a_claim_of_the_members_address_is_not_believed(tmp_path):
    with Cluster(tmp_path) as machines:
        machines.lose_third()
        machines.replace_by_command(4)
        machines.launch_as(5, machines.peers[4], {**OLD, 3: 5})
        machines.await_refusal(5)


def test_a_server_that_only_its_own_file_lists_gets_nothing(tmp_path):
    with Cluster(tmp_path) as machines:
        machines.lose_third()
        new = machines.launch(4, {**OLD, 4: 4})
        wait_for_text(new.log_path, "member 4 is not in the cluster")
        wait_for_text(machines.servers[1].log_path, "a proxy needs a secret or a certificate")
        assert not new.serves()


def test_a_member_moves_with_its_data_but_is_repaired_only_at_its_address(tmp_path):
    with Cluster(tmp_path) as machines:
        machines.lose_third()
        (tmp_path / "4").mkdir()
        shutil.move(machines.servers[3].data_dir, tmp_path / "4/data")
        moved = machines.launch(4, NEW)
        machines.await_tree(4)
        moved.stop()
        with closing(DataDirectory(str(moved.data_dir), 3)) as directory:
            note_repair(directory, Stage.DIVERGED, "the test says so")
        machines.launch(4, NEW)
        machines.await_refusal(4)
        machines.servers[4].stop()
        shutil.move(moved.data_dir, machines.servers[3].data_dir)
        machines.launch_as(3, machines.peers[3].replace("127.0.0.3", "0.0.0.0"), OLD)
        machines.await_tree(3)
