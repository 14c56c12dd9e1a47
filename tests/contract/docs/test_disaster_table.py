"""Each row of the table in docs/operate/disaster-recovery.md, under a supervisor that restarts a member after 1 s."""

import re
import shutil
import threading
import time
from contextlib import ExitStack

import pytest

from tests.contract.docs.shell_blocks import ShellBlocks, profile_of
from tests.member.backup.clients import connected, token
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ROOT, ServerProcess
from tests.support.waiting import wait_for_text, wait_until
from tests.zab_raft.damage import is_noted, lose_log_tail

pytestmark = pytest.mark.tier("servers")


PAGE = "operate/disaster-recovery.md"
#: No checkpoint has the writes that the damage takes.
TOML = "[log]\ncheckpoint_interval_ms = 3600000\nsegment_bytes = 1048576\n"
RESTART_S = 1


class Supervisor(threading.Thread):
    def __init__(self):
        super().__init__(daemon=True)
        self._seen_s, self._lock, self._ended = {}, threading.Lock(), threading.Event()

    def run(self):
        while not self._ended.wait(0.05):
            with self._lock:
                for member, seen_s in self._seen_s.items():
                    if member.running:
                        self._seen_s[member] = time.monotonic()
                    elif time.monotonic() > seen_s + RESTART_S:
                        member.launch()

    def up(self, *members):
        with self._lock:
            for member in members:
                member.launch()
                self._seen_s[member] = time.monotonic()

    def down(self, *members):
        with self._lock:
            for member in members:
                del self._seen_s[member]
                member.kill()

    def end(self):
        self._ended.set()
        self.join()
        self.down(*self._seen_s)


class Site:
    """Supervised servers that have /early and then /late, and a backup from between the two."""

    def __init__(self, folder, size, stack):
        self.folder, self.page = folder, ShellBlocks(PAGE)
        self.backup_page = ShellBlocks("operate/backup-and-restore.md")
        self.members = CellProcesses(folder, lambda _number: TOML, size) if size else [ServerProcess(folder, TOML)]
        self.supervisor = Supervisor()
        self.supervisor.start()
        stack.callback(self.supervisor.end)
        self.start(*self.members)
        with connected(self.members[0].address) as client:
            client.create("/early")
            self.backup_page.run("znoded backup", self.at(self.members[0]), profile_of(self.members[0]))
            client.create("/after-the-backup")
            self.wait_for_disks(b"/after-the-backup")
            client.create("/late")
            self.token = token(client)
        self.wait_for_disks(b"/lock-")
        self.supervisor.down(*self.members)

    def wait_for_disks(self, text):
        wait_until(lambda: all(is_noted(member.data_dir / "log", text) for member in self.members))

    def at(self, member):
        return {
            "/var/lib/znoded/data": member.data_dir,
            "last.backup": self.folder / "last.backup",
            "/mnt/snapshot": self.folder / "snapshot",
        }

    def start(self, *members):
        self.supervisor.up(*members)
        for member in members:
            wait_until(lambda member=member: member.serves() and member.mode(), member.log)

    def start_in_vain(self, texts):
        self.supervisor.up(*self.members)
        for member, text in zip(self.members, texts, strict=True):
            wait_for_text(member.log_path, text)
        assert not any(member.serves() for member in self.members)
        self.supervisor.down(*self.members)

    def recover_from_the_third(self, options):
        survivor = self.members[2]
        shown = self.page.run("znoded recover", self.at(survivor))
        assert shown.endswith(f"  znoded recover {survivor.data_dir} {options}\n")
        self.page.run(options, self.at(survivor))
        self.start(survivor)
        for number, member in enumerate(self.members.members[:2], 1):
            line = f"server.{number}={self.members.peer_addresses[number - 1]};{member.address}"
            self.page.run("members add", {"server.1=zk1.example:2888": line}, profile_of(survivor))
            self.start(member)

    def check(self, lost):
        for member in self.members:
            with connected(member.address) as client:
                assert token(client) > self.token
                assert {"early", "after-the-backup", "late"} - set(client.get_children("/")) == lost


def damage(*members):
    for member in members:
        lose_log_tail(member.data_dir / "log", b"/late")


def intact(site):
    site.start(*site.members)


def one_damaged(site):
    damage(site.members[0])
    site.start(*site.members)


def one_lost(site):
    shutil.rmtree(site.members[0].data_dir)
    site.start(*site.members)


def two_lost(site):
    for member in site.members.members[:2]:
        shutil.rmtree(member.data_dir)
    site.start_in_vain(["znoded recover", "znoded recover", ""])
    site.recover_from_the_third("--give-up 1,2")


def all_damaged(site):
    damage(*site.members)
    site.start_in_vain(f"`znoded recover {member.data_dir}`" for member in site.members)
    site.recover_from_the_third("--give-up 1,2 --accept-loss")


def all_logs_cut_short(site):
    for member in site.members:
        segment = max((member.data_dir / "log").glob("*.log"))
        segment.write_bytes(segment.read_bytes().partition(b"/late")[0])
    site.start_in_vain(f"`znoded recover {member.data_dir}`" for member in site.members)
    site.recover_from_the_third("--give-up 1,2 --accept-loss")


def single_server(site):
    (server,) = site.members
    damage(server)
    site.start_in_vain([f"`znoded recover {server.data_dir} --accept-loss`"])
    assert "\nlost  " in site.page.run("data --accept-loss", site.at(server))
    site.start(server)


def damaged_copy(site):
    damage(*site.members)
    shutil.copytree(site.members[0].data_dir, site.folder / "snapshot")
    for member in site.members:
        site.page.run("/mnt/snapshot", site.at(member))
    site.start(*site.members)


def backup_only(site):
    for member in site.members:
        shutil.rmtree(member.data_dir / "log")
        shutil.rmtree(member.data_dir / "state")
    site.start_in_vain(["znoded restore BACKUP --data-dir DATA_DIR --replace"] * 3)
    for member in site.members:
        site.backup_page.run("znoded restore", site.at(member))
    site.start(*site.members)


#: The start of the row, the number of members (0 for a standalone server), the steps, and the znodes that are lost.
CASES = [
    ("members are down", 3, intact, set()),
    ("a minority", 3, one_damaged, set()),
    ("a minority", 3, one_lost, set()),
    ("half or more", 3, two_lost, set()),
    ("damage at several", 3, all_damaged, {"late"}),
    ("damage at several", 3, all_logs_cut_short, {"late"}),
    ("a standalone server", 0, single_server, {"late"}),
    ("a standalone server", 1, single_server, {"late"}),
    ("only a damaged copy", 3, damaged_copy, {"late"}),
    ("only a backup", 3, backup_only, {"late", "after-the-backup"}),
]


@pytest.mark.parametrize(("size", "steps", "lost"), [case[1:] for case in CASES])
def test_a_row(tmp_path, size, steps, lost):
    with ExitStack() as stack:
        site = Site(tmp_path, size, stack)
        steps(site)
        site.check(lost)


def test_every_row_and_every_command_has_a_case():
    situations = re.findall(r"^\| (.+?) \|", (ROOT / "docs" / PAGE).read_text(), re.M)[1:]
    starts = dict.fromkeys(case[0] for case in CASES)
    assert all(situation.startswith(start) for situation, start in zip(situations, starts, strict=True))
    assert len(ShellBlocks(PAGE).not_run) == 6
