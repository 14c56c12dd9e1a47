"""Says which of a session's ephemerals held a lock or waited for one."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from znoded.admin.routes.past_locks import ZNODE_WORK, PastLocks
from znoded.api.reads import Reads
from znoded.common.lock_queue import DELAYED
from znoded.common.lock_reading import Reading, Site, witness_of


async def locks_of(reads: Reads, paths: Sequence[bytes], revision: int) -> dict[bytes, tuple[bytes, str]]:
    """Map each of `paths` that stood for a contender or a lease at `revision` to (its lock's path, HOLDS or WAITS).

    A contender's extra znodes and plain ephemerals are left out. Raises Compacted or Unreadable.
    """
    past, by_site, witnessed = PastLocks(reads), defaultdict[Site, set[bytes]](set), dict[bytes, Site | None]()
    for path in paths:
        await past.spend(ZNODE_WORK)
        witness = witness_of(path)
        site = witnessed[witness] if witness in witnessed else await past.site_of(path, revision)
        if witness:
            witnessed[witness] = site
        if site:
            by_site[site].add(path)
    found = {}
    for site, own in by_site.items():
        lock = await past.lock(site, revision)
        for contender, state in Reading(site, lock.queues, lock.owners.get).states():
            if contender.path in own and state != DELAYED:
                found[contender.path] = site.path, state
            await past.spend(ZNODE_WORK)
    return found
