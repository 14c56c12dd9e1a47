"""What happens to the servers.

A fault is a generator, and so is a script that needs it. All scripts run to their next `yield`, and then the fault
does: so the code between a script's two yields meets the fault, and the rest runs after its end.
"""

import shutil

from tests.support.waiting import wait_until


def none(_shared):
    """Leave the servers alone, for scripts that make their own faults."""
    yield


def failover(shared):
    shared.leader.pause()
    yield
    shared.leader.kill()
    shared.servers.wait_until_it_serves()


def planned_restart(shared):
    """Restart each member with SIGTERM, and first the one that the cases use."""
    shared.leader.stop()
    yield
    shared.leader.start()
    for member in shared.members:
        if member is not shared.leader:
            member.restart()
    shared.servers.wait_until_it_serves()


def outage(shared):
    followers = shared.servers.followers()
    for member in followers:
        member.kill()
    yield
    wait_until(lambda: not shared.client.connected)
    for member in followers:
        member.start()


def long_outage(shared):
    """Like `outage`, but no member serves any more when the scripts go on."""
    steps = outage(shared)
    next(steps)
    wait_until(lambda: not shared.client.connected and not shared.leader.serves())
    yield
    yield from steps


def required_login(shared):
    """Restart the server so that it admits only the operator."""
    config = shared.servers.directory / "member.toml"
    settings = config.read_text()
    config.write_text(f'{settings}\n[auth]\nrequire = ["digest"]\n')
    shared.servers.restart()
    yield
    config.write_text(settings)
    shared.servers.restart()


def emptied_server(shared):
    shared.client.stop()
    shared.servers.kill()
    shutil.rmtree(shared.servers.data_dir)
    shared.servers.start()
    shared.client.start()
    yield
