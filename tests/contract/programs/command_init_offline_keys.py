# Page: operate/changes.md
"""`init` and `certs` work while the CA's key is offline or lost, and after a client's key was handed over."""

import subprocess
from pathlib import Path


def znoded(arguments):
    return subprocess.run(["znoded", *arguments.split()]).returncode


assert znoded("init prod --hosts 127.0.0.1") == 0
for name in "ca.key", "metrics-ca.key", "app.key", "app.p12", "app.password":
    Path("prod", name).unlink()
description = Path("prod/cluster.toml")
description.write_text(description.read_text() + "backup.keep = 48\n")
assert znoded("init prod --update") == znoded("init prod --hosts 127.0.0.1") == 0
assert "keep = 48" in Path("prod/member-1/znoded.toml").read_text()
assert not Path("prod/app.key").exists()

for step in "trust", "sign", "finish":
    assert znoded(f"certs prod --new-ca {step}") == znoded("init prod --update") == 0

Path("prod/ca.key").unlink()
description.write_text(description.read_text().replace('"app"', '"app", "billing"'))
assert (znoded("init prod --update --dry-run"), znoded("init prod --update")) == (0, 1)

# A server's own configuration may have the name of a description.
Path("cluster.toml").write_text('[cluster.members]\n1 = {peer = "127.0.0.1:2888"}\n')
assert znoded("certs . --hosts 127.0.0.1") == 0
