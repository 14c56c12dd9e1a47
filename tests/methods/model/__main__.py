"""Check the models of who may vote with spin.

    python -m tests.methods.model             every check, and that each action of the models was reached
    python -m tests.methods.model NAME ..     some checks, with their counterexamples

In a counterexample, m is the member that acts, p the other one, and set a bit mask of those that take part.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import textwrap

from tests.methods.model.checks import CHECKS
from tests.methods.model.verifier import SearchFailed, landmarks, search


def main() -> None:
    parser = argparse.ArgumentParser(description="Check the models of who may vote.")
    parser.add_argument("names", nargs="*", metavar="NAME", help=", ".join(CHECKS))
    names = parser.parse_args().names
    if unknown := [name for name in names if name not in CHECKS]:
        parser.error(f"no such check: {', '.join(unknown)}")
    if missing := [tool for tool in ("spin", "gcc") if not shutil.which(tool)]:
        sys.exit(f"the model needs {' and '.join(missing)}: apt-get install spin gcc")
    failed = []
    unreached = set() if names else landmarks()
    for name in names or CHECKS:
        check = CHECKS[name]
        try:
            result = search(check.model, check.defines, optimise=check.is_large)
        except SearchFailed as error:
            print(f"FAILED {name}: {error}", flush=True)
            failed.append(name)
            continue
        is_expected = result.violated == check.violates
        found = f"violates {result.violated}" if result.violated else f"holds in all {result.states} states"
        wanted = "" if is_expected else f", but must {f'violate {check.violates}' if check.violates else 'hold'}"
        print(f"{'ok' if is_expected else 'FAILED'} {name}: {found}{wanted}", flush=True)
        if result.trace and (names or not is_expected):
            print(textwrap.indent(result.trace, "    "))
        if not is_expected:
            failed.append(name)
        if not result.violated:
            unreached -= result.reached
    if unreached:
        print(f"FAILED: no complete search reached {', '.join(sorted(unreached))}")
    sys.exit(bool(failed or unreached))


if __name__ == "__main__":
    main()
