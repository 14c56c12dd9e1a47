"""Coverage-guided fuzzing of one of the readers in `readers.py`. Needs `pip install atheris`.

    python -m tests.faults.damaged.fuzz READER [libFuzzer's options]

Any exception but the reader's own is a finding, as is an input that takes 5 s or 1 GB. It stops at the first, and
saves the input in the current directory. With TMPDIR=/dev/shm, the readers that fsync are much faster.
"""

import random
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

import atheris

with atheris.instrument_imports(include=["znoded"]):
    from tests.faults.damaged.readers import all_readers

LIMITS = ["-max_total_time=45", "-timeout=5", "-rss_limit_mb=1024"]


def mutate(data, max_bytes, seed):
    """libFuzzer's own changes, and what crashes and bad copies leave: runs of zeros or 0xff, and a missing end."""
    chance = random.Random(seed)
    if not data or chance.random() < 0.8:
        return atheris.Mutate(data, max_bytes)
    start, count = chance.randrange(len(data)), chance.choice([4, 8, 512, len(data)])
    return (data[:start] + chance.choice([b"\0", b"\xff", b""]) * count + data[start + count :])[: len(data)]


def main():
    with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryDirectory() as corpus:
        readers = all_readers(Path(folder))
        if len(sys.argv) < 2 or sys.argv[1] not in readers:
            sys.exit(f"name one of the readers: {' '.join(readers)}")
        reader = readers[sys.argv[1]]
        for number, valid in enumerate(reader.valid):
            Path(corpus, str(number)).write_bytes(valid)

        def read(data):
            with suppress(*reader.errors):
                reader.read(data)

        atheris.Setup([sys.argv[0], *LIMITS, *sys.argv[2:], corpus], read, custom_mutator=mutate)
        atheris.Fuzz()


if __name__ == "__main__":
    main()
