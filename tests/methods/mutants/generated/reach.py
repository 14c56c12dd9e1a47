"""Records which statements and branches each test of `make test` runs, in all the processes that it starts."""

import sys
from typing import NamedTuple

from tests.layout import ROOT
from tests.methods.mutants.generated import cache
from tests.methods.mutants.generated.bytecode import PROBES_PER_FILE, as_file, with_probes
from tests.methods.mutants.generated.sandbox import map_in_workers
from tests.support.tiers.table import TEST, possible_in

SOURCES = sorted(str(path.relative_to(ROOT)) for path in (ROOT / "znoded").rglob("*.py"))


class Reach(NamedTuple):
    """What one test costs, and what it runs."""

    total_s: float
    setup_s: float
    has_servers: bool
    #: The numbers of the probes that it passed, by source file.
    probes: dict


def probed(source):
    """Return the bytecode of a source file with probes, and their numbers."""
    offset = SOURCES.index(source) * PROBES_PER_FILE
    version = cache.file_digest(source), offset, sys.version
    if not (found := cache.load(f"probed/{source}", version)):
        code, numbers = with_probes((ROOT / source).read_text(), source, offset)
        found = as_file(code), numbers
        cache.save(f"probed/{source}", found, version)
    return found


def reach_of(test_files, sources, jobs):
    """Return each test's `Reach` by its id. A file runs again if it has changed, or one of `sources` that it ran."""
    digests = {source: cache.file_digest(source) for source in SOURCES}
    versions = {file: cache.file_digest(file) for file in test_files if TEST in possible_in(ROOT / file)}
    found, stale = {}, []
    for file, version in versions.items():
        ran, tests = cache.load(f"reach/{file}", version) or (None, None)
        if ran is None or any(ran[source] != digests[source] for source in sources if source in ran):
            stale.append(file)
        else:
            found |= tests

    def record(call, file):
        tests = call("record", file)
        ran = {source: digests[source] for reach in tests.values() if reach for source in reach.probes}
        if all(tests.values()):
            cache.save(f"reach/{file}", (ran, tests), versions[file])
        return tests

    if stale:
        print(f"recording what {len(stale)} test files reach", file=sys.stderr)
        for tests in map_in_workers(record, stale, jobs, stale, {source: probed(source)[0] for source in SOURCES}):
            found |= tests
    for test in (test for test, reach in found.items() if not reach):
        print(f"left out, since it fails in the sandbox or with probes: {test}", file=sys.stderr)
    return {test: reach for test, reach in found.items() if reach}
