"""Models the ZooKeeper server on one machine of an in-place migration, with the files that control its start."""

from __future__ import annotations

from enum import Enum, auto
from typing import TYPE_CHECKING

from tests.methods.simulation.migration.store import Store
from tests.zab_raft.core.history import require
from znoded.migrate.in_place.steps import Listens
from znoded.tree.migration.state import Phase

if TYPE_CHECKING:
    from tests.methods.simulation.migration.in_place import InPlaceSimulation

#: What a server's directories have before an export.
OWN_DATA = Store.new()


class Text(Enum):
    """The state of ZooKeeper's configuration: original, half written, or edited to free the client port."""

    ORIGINAL = auto()
    HALF = auto()
    EDITED = auto()


class OldServer:
    """One ZooKeeper server with its configuration, `myid` file, data and fence (a file that keeps it from starting).

    These files alone decide what a start does, whether the migration, a reboot or a supervisor causes it. A start that
    would serve stale data is a violation.
    """

    def __init__(self, simulation: InPlaceSimulation, number: int) -> None:
        self._simulation, self._ensemble, self.number = simulation, simulation.ensemble, number
        self.text = Text.ORIGINAL
        self.has_myid, self.has_myid_aside, self.is_fenced = True, False, False
        self.data: Store | None = OWN_DATA
        #: Whether it is as version 0.4 left it, with no fence, and whether somebody has emptied `version-2`.
        self.is_left_by_0_4 = self.is_wiped = False
        self._logged_zxid = 0

    @property
    def listens(self) -> Listens:
        if self.number not in self._ensemble.joined_s:
            return Listens.NOWHERE
        return Listens.PUBLIC if self.number in self._ensemble.with_client_ports else Listens.PRIVATE

    @property
    def takes_part(self) -> bool:
        return any(each.number == self.number for each in self._ensemble.joined)

    @property
    def last_zxid(self) -> int:
        """A server that takes part logs every proposal."""
        newest = (self._ensemble.log[-1], *self._ensemble.proposed)[-1]
        return newest.zxid if self.takes_part and self._ensemble.leader else self._logged_zxid

    def fence(self) -> None:
        self.is_fenced = True
        self.is_left_by_0_4 = self.is_wiped = False

    def replace_data(self, data: Store | None) -> None:
        require(
            self.listens is Listens.NOWHERE, "orderly takeover", f"the data of {self.number} is replaced while it runs"
        )
        self.data, self._logged_zxid = data, 0

    def stop(self) -> None:
        self._logged_zxid = self.last_zxid
        self._ensemble.stop_server(self.number)

    def start(self, is_port_taken: bool) -> None:
        ensemble, simulation, is_public = self._ensemble, self._simulation, self.text is Text.ORIGINAL
        if self.is_fenced and self.has_myid and is_public and not is_port_taken:
            simulation.reached["only the fence stops ZooKeeper"] += 1
        if self.is_fenced or not self.has_myid or self.text is Text.HALF or (is_public and is_port_taken):
            return
        if self.listens is not Listens.NOWHERE or self.is_wiped:  # one empty server has no quorum
            return
        if self.is_left_by_0_4 and is_public:
            simulation.reached["exempt: version 0.4 wrote no fence"] += 1
            return
        is_late = simulation.phase is Phase.OWN and not self.is_left_by_0_4
        require(not is_late, "ZooKeeper stays fenced", f"{self.number} starts after the cutover")
        require(self.data is not None, "ZooKeeper stays fenced", f"{self.number} starts without data")
        if self.data.zxid != simulation.data.zxid:
            is_current = not ensemble.joined_s and self.data.zxid == simulation.migration.legacy_zxid
            require(
                is_current and simulation.phase is Phase.FROZEN,
                "ZooKeeper stays fenced",
                f"{self.number} starts from other data",
            )
            simulation.data = self.data
            ensemble.load(self.data)
        (ensemble.with_client_ports.add if is_public else ensemble.with_client_ports.discard)(self.number)
        ensemble.start_server(self.number)
