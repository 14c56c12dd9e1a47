"""What happens to the servers.

A fault is a generator, and so is a script that needs it. All scripts run to their next `yield`, and then the fault
does: so the code between a script's two yields meets the fault, and the rest runs after its end.
"""

import shutil

from tests.support.waiting import wait_until


def none(_world):
    """Leave the servers alone, for scripts that make their own faults."""
    yield


def failover(world):
    world.leader.pause()
    yield
    world.leader.kill()
    world.servers.wait_until_it_serves()


def planned_restart(world):
    """Restart each member with SIGTERM, and first the one that the cases use."""
    world.leader.stop()
    yield
    world.leader.start()
    for member in world.members:
        if member is not world.leader:
            member.restart()
    world.servers.wait_until_it_serves()


def outage(world):
    followers = world.servers.followers()
    for member in followers:
        member.kill()
    yield
    wait_until(lambda: not world.client.connected)
    for member in followers:
        member.start()


def long_outage(world):
    """Like `outage`, but no member serves any more when the scripts go on."""
    steps = outage(world)
    next(steps)
    wait_until(lambda: not world.client.connected and not world.leader.serves())
    yield
    yield from steps


def required_login(world):
    """Restart the server so that it admits only the operator."""
    config = world.servers.directory / "member.toml"
    settings = config.read_text()
    config.write_text(f'{settings}\n[auth]\nrequire = ["digest"]\n')
    world.servers.restart()
    yield
    config.write_text(settings)
    world.servers.restart()


def emptied_server(world):
    world.client.stop()
    world.servers.kill()
    shutil.rmtree(world.servers.data_dir)
    world.servers.start()
    world.client.start()
    yield
