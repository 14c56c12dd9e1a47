"""What the drill does to a proxy."""

from __future__ import annotations

import asyncio
import signal

from tests.faults.drill.cell import DrillCell, Proxy
from tests.faults.drill.faults import CUT_S, DOWN_S, PAUSED_S, Fault, chance
from znoded.testing.network import Cut

SLOW_S = 3.0
DELAYS_S = (0.05, 0.15, 0.5, 1.0)


def _some(cell: DrillCell) -> Proxy:
    return chance.choice(list(cell.proxies.values()))


async def kill(cell: DrillCell) -> str:
    """SIGKILL, and a start a moment later."""
    proxy = _some(cell)
    await asyncio.to_thread(proxy.kill)
    down_s = chance.uniform(*DOWN_S)
    await asyncio.sleep(down_s)
    await asyncio.to_thread(proxy.start)
    return f"proxy {proxy.number} killed, down for {down_s:.1f} s"


async def pause(cell: DrillCell) -> str:
    """SIGSTOP, and SIGCONT when its copy is old."""
    proxy = _some(cell)
    proxy.pause()
    await asyncio.sleep(PAUSED_S)
    proxy.resume()
    return f"proxy {proxy.number} paused for {PAUSED_S:.0f} s"


async def slow_down(cell: DrillCell) -> str:
    """The network to all its upstreams is slow, in one direction or both."""
    proxy, delay_s = _some(cell), chance.choice(DELAYS_S)
    ways = chance.choice(("both ways", "upwards", "downwards"))
    upwards = [(proxy.number, each) for each in proxy.relay_ports] if ways != "downwards" else []
    downwards = [(each, proxy.number) for each in proxy.relay_ports] if ways != "upwards" else []
    cell.network.slow_down(upwards + downwards, delay_s)
    await asyncio.sleep(SLOW_S)
    cell.network.heal()
    return f"proxy {proxy.number} slowed {ways} by {delay_s} s"


async def cut(cell: DrillCell) -> str:
    """It is cut off from all its upstreams, or from all but one, with or without being told."""
    proxy, how = _some(cell), chance.choice(list(Cut))
    upstreams = sorted(chance.sample(list(proxy.relay_ports), len(proxy.relay_ports) - chance.randrange(2)))
    cell.network.cut([(proxy.number, each) for each in upstreams], how)
    cut_s = chance.uniform(*CUT_S)
    await asyncio.sleep(cut_s)
    cell.network.heal()
    return f"proxy {proxy.number} cut off from {upstreams} for {cut_s:.1f} s, {how.value}"


async def drain(cell: DrillCell) -> str:
    """SIGTERM, and a start when it has ended."""
    proxy = _some(cell)
    status = await asyncio.to_thread(proxy.stop)
    assert status == -signal.SIGTERM, f"proxy {proxy.number} ended with status {status} at SIGTERM"
    await asyncio.to_thread(proxy.start)
    return f"proxy {proxy.number} drained and started again"


PROXY_FAULTS: dict[str, Fault] = {
    "proxy kill": kill,
    "proxy pause": pause,
    "proxy slowdown": slow_down,
    "proxy cut": cut,
    "proxy drain": drain,
}
