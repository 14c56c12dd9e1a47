"""The processes of a consumer, with a client that reads their znodes."""

from kazoo.exceptions import NoNodeError

from tests.support.waiting import wait_until
from tests.systems.consumers.jvm import Load
from tests.systems.interop.migration.workload import connect, disconnect

TIMEOUT_S = 600


class Processes:
    """`running` holds the processes that should be running, by their names. Znodes can be read within the block."""

    def __init__(self, start, directory, hosts):
        self._start, self.directory, self.hosts = start, directory, hosts
        self.running = {}

    def __enter__(self):
        self._client = connect(self.hosts)
        return self

    def __exit__(self, *_):
        disconnect(self._client)

    def start(self, name, command):
        self.running[name] = self._start(name, command)

    def start_load(self, command, kinds):
        load = Load(self._start("load", command), self.directory / "load.log", kinds)
        load.goes_on("its start")
        return load

    def kill(self, *names):
        for name in names:
            self.running.pop(name).kill()

    def log(self, name):
        return (self.directory / f"{name}.log").read_text(errors="replace")

    def printed(self, name, kind):
        """The other words of each complete line whose first word is `kind`."""
        return [line.split()[1:] for line in self.log(name).split("\n")[:-1] if line.startswith(f"{kind} ")]

    def wait_for(self, condition, what):
        """Fails as soon as a process has ended. Znodes may be missing while `condition` reads them."""

        def holds():
            for name, process in self.running.items():
                assert process.poll() is None, self.log(name)[-10_000:]
            return condition()

        return wait_until(holds, what, timeout_s=TIMEOUT_S, ignoring=NoNodeError, min_pause_s=0.5)

    def children(self, path):
        return self._client.retry(self._client.get_children, path)

    def data(self, path):
        return self._client.retry(self._client.get, path)[0]

    def owners(self, parent):
        """The session that owns each ephemeral child, by the child's name."""
        stats = {name: self._client.retry(self._client.get, f"{parent}/{name}")[1] for name in self.children(parent)}
        return {name: stat.ephemeralOwner for name, stat in stats.items() if stat.ephemeralOwner}
