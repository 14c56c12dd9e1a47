"""`python -m znoded` is the `znoded` command."""

import sys

from znoded.command import main

if __name__ == "__main__":
    sys.exit(main())
