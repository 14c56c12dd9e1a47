"""Servers on a zoo.cfg, with the methods of `znoded.testing.Cluster` that the checks use."""

from tests.support.waiting import wait_until


class Service:
    def __init__(self, site):
        self._site = site
        self.hosts = site.ensemble.addresses

    def leader(self):
        machines = self._site.machines
        return wait_until(lambda: next((each for each in machines if "Mode: leader" in self._site.srvr(each)), None))

    def kill_leader(self):
        leader = self.leader()
        leader.server.kill()
        self.leader()
        return leader

    def start(self):
        for machine in self._site.machines:
            if machine.server.process is None:
                machine.start_zookeeper()
        wait_until(lambda: all("Mode: " in self._site.srvr(each) for each in self._site.machines), "all to serve")
