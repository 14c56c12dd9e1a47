"""Prints pip constraints that pin each library that users install to its lower bound in setup.cfg (`make oldest`)."""

import configparser
import re
from pathlib import Path

setup = configparser.ConfigParser()
setup.read(Path(__file__).parent.parent / "setup.cfg")
extras = [text for name, text in setup["options.extras_require"].items() if name not in ("test", "lint", "docs")]
for requirement in sorted(set("\n".join([setup["options"]["install_requires"], *extras]).split())):
    name, version = re.fullmatch(r"([\w.-]+)(?:\[.*\])?>=([\w.]+).*", requirement).groups()
    print(f"{name}=={version}")
