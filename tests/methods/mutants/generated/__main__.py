"""The command behind `make mutate`; docs/internals/test-tools.md says when to use it."""

import argparse
import compileall
import difflib
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

from tests.layout import ROOT
from tests.methods.mutants.generated import cache
from tests.methods.mutants.generated.expression_types import expression_types
from tests.methods.mutants.generated.floor import floor_of
from tests.methods.mutants.generated.operators import mutations_of
from tests.methods.mutants.generated.reach import SOURCES, probed, reach_of
from tests.methods.mutants.generated.sandbox import WorkerError, map_in_workers
from tests.methods.mutants.generated.trial import Trial, file_of


def parse_arguments():
    parser = argparse.ArgumentParser("make mutate ARGS=", description="List the mistakes that `make test` misses.")
    add = parser.add_argument
    add("paths", nargs="*", default=["znoded"], metavar="PATH", help="a package or file; join several by commas")
    add("--since", metavar="COMMIT", help="only the lines that have changed since then, committed or not")
    add("--unreached", action="store_true", help="make no mutants; list the lines and branches that no test runs")
    add("--sample", type=int, default=100, metavar="N", help="mutants for each PATH (%(default)s)")
    add("--seed", default=str(int(time.time())), help="chooses the sample (the clock)")
    add("--expect", type=int, default=0, metavar="PERCENT", help="fail if clearly fewer of a sample are killed")
    add("--resume", action="store_true", help="do not try a mutant again that an earlier run has killed")
    add("--tests", nargs="+", default=["tests"], metavar="PATH", help="only these folders or files of tests")
    add("--seconds", type=float, default=30, help="choose tests that take this long for a mutant (%(default)s)")
    add("--jobs", type=int, default=os.cpu_count(), help="mutants at a time (%(default)s)")
    add("--verbose", action="store_true", help="also list the killed mutants")
    arguments = parser.parse_args()
    if min(arguments.sample, arguments.jobs, arguments.seconds) <= 0:
        parser.error("--sample, --seconds and --jobs must be above 0")
    if not 0 <= arguments.expect <= 100:
        parser.error("--expect must be from 0 to 100")
    return arguments


def files_in(paths, files, kind):
    """Return those of `files` that are in any of the paths. Exits if a path has none."""
    found = set()
    for path in paths:
        if not (inside := {file for file in files if Path(file).is_relative_to(os.path.relpath(path))}):
            sys.exit(f"{path} is neither a {kind} nor a folder with one")
        found |= inside
    return sorted(found)


def changed_lines(commit):
    """Return the numbers of the lines that differ from a commit, by source file."""

    def git(*arguments):
        done = subprocess.run(["git", *arguments, "--", "znoded"], stdout=subprocess.PIPE, text=True, check=False)
        return sys.exit(done.returncode) if done.returncode else done.stdout

    found = {file: range(sys.maxsize) for file in git("ls-files", "--others", "--exclude-standard").splitlines()}
    diff = git("diff", "--unified=0", "--no-prefix", "--no-color", "--no-ext-diff", commit)
    for section in diff.split("\n+++ ")[1:]:
        hunks = re.findall(r"^@@ \S+ \+(\d+)(?:,(\d+))?", section, re.MULTILINE)
        found[section.split()[0]] = {int(first) + each for first, count in hunks for each in range(int(count or 1))}
    return found


def report_unreached(groups, lines, reach):
    for name, sources in groups.items():
        total = unreached = 0
        for source in sources:
            probes = {probe for probe in probed(source)[1] if probe // 2 in lines[source]}
            missed = probes.difference(*(each.probes.get(source, ()) for each in reach.values()))
            total, unreached = total + len(probes), unreached + len(missed)
            shown = sorted(probe for probe in missed if probe % 2 == 0 or probe - 1 not in missed)
            if shown:
                print(f"{source}:", *(f"{probe // 2}{'(else)' * (probe % 2)}" for probe in shown))
        print(f"{name}: tests reach {total - unreached} of {total} statements and branches")


def describe(mutation, verdict):
    """Return a line that shows a mutant as `[-removed-]{+added+}`, and what became of it."""
    before, after = (re.findall(r"\w+|\W", text) for text in (mutation.before, mutation.after))
    change = ""
    for operation, start, end, new_start, new_end in difflib.SequenceMatcher(None, before, after).get_opcodes():
        old, new = "".join(before[start:end]), "".join(after[new_start:new_end])
        old = f"{old[:40]}...{old[-20:]}" if len(old) > 70 else old
        change += old if operation == "equal" else (old and f"[-{old}-]") + (new and f"{{+{new}+}}")
    outcome = f"LIVES after {verdict.chosen} of {verdict.reaching} tests" if verdict.reaching else "NOT REACHED"
    outcome = f"killed by {verdict.killer}" if verdict.killer else outcome
    return f"{mutation.file}:{mutation.position[0]}:{mutation.position[1] + 1} {change}  {outcome}"


def draw_sample(sources, lines, size, seed):
    """Return a sample of the mutations, and their total. A seed draws nearly the same after an edit, or for more."""
    found = [
        mutation
        for source, types in expression_types(sources).items()
        for mutation in mutations_of(source, (ROOT / source).read_text(), types)
        if mutation.position[0] in lines[source]
    ]
    found.sort(key=lambda each: cache.digest(seed + each.name))
    return sorted(found[:size], key=lambda each: (each.file, each.position)), len(found)


def report_mutants(groups, lines, trial, arguments):
    print(f"--seed {arguments.seed}", flush=True)
    samples = {name: draw_sample(files, lines, arguments.sample, arguments.seed) for name, files in groups.items()}
    killed = cache.load("killed") or set()
    skipped = killed if arguments.resume else ()
    tasks = [each for sample, _ in samples.values() for each in sample if each.name not in skipped]
    if arguments.resume:
        print(f"trying {len(tasks)} mutants; the others count as killed, since an earlier run killed them")
    test_files = sorted({file_of(test) for each in tasks for test in trial.choose(each)})
    try:
        for each, verdict in zip(tasks, map_in_workers(trial.run, tasks, arguments.jobs, test_files, {}), strict=True):
            (killed.add if verdict.killer else killed.discard)(each.name)
            if arguments.verbose or not verdict.killer:
                print(describe(each, verdict), flush=True)
    finally:
        cache.save("killed", killed)
    failures = []
    for name, (sample, total) in samples.items():
        count, floor = sum(each.name in killed for each in sample), floor_of(len(sample), arguments.expect)
        print(
            f"{name}: {count} of {len(sample)} killed, drawn from {total}"
            + (f"; the floor is {floor}" if floor else "")
        )
        if count < floor:
            failures.append(name)
    if failures:
        sys.exit(f"the tests kill clearly less than {arguments.expect}% of the mutants of {', '.join(failures)}")


def main():
    arguments = parse_arguments()
    if not shutil.which("bwrap"):
        sys.exit("mutants run in a sandbox: install bubblewrap, which needs Linux")
    os.chdir(ROOT)
    lines = changed_lines(arguments.since) if arguments.since else dict.fromkeys(SOURCES, range(sys.maxsize))
    groups = {
        path: [each for each in files_in(path.split(","), SOURCES, "source file") if each in lines]
        for path in arguments.paths
    }
    if not (sources := set().union(*groups.values())):
        print(f"no source file there has changed since {arguments.since}")
        return
    test_files = files_in(arguments.tests, sorted(map(str, Path("tests").rglob("test_*.py"))), "test file")
    for folder in ("tests", "znoded"):  # a sandbox keeps no bytecode
        if not compileall.compile_dir(ROOT / folder, rx=re.compile("node_modules"), quiet=1):
            sys.exit(1)
    reach = reach_of(test_files, sources, arguments.jobs)
    if arguments.unreached:
        report_unreached(groups, lines, reach)
    else:
        report_mutants(groups, lines, Trial(reach, sources, arguments.seconds), arguments)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        main()
    except WorkerError as error:
        sys.exit(f"a worker has exited:\n{error}")
    except KeyboardInterrupt:
        sys.exit("interrupted; the same --seed with --resume goes on")
