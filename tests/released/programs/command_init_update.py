# Release: 0.7.0
"""`init --update` generates the bundles from cluster.toml, keeps the keys, and overwrites no hand edit."""

import subprocess
import tomllib
from pathlib import Path

UPDATE = ["znoded", "init", "cluster", "--update"]
DESCRIPTION = """
operators = ["admin", "oncall"]
clients = ["app", "billing"]

[members]
1 = {host = "127.0.0.1", zone = "a", priority = 200}
2 = {host = "127.0.0.2", zone = "b"}
4 = {host = "127.0.0.4", zone = "c"}

[proxies]
1 = {host = "127.0.0.5", zone = "a"}

[settings]
admin.edit = true
backup.keep = 48

[settings.member-2]
admin.edit = false
unset = ["api"]
"""


def settings(server):
    return tomllib.loads(Path("cluster", server, "znoded.toml").read_text())


def files():
    return {str(path.relative_to("cluster")): path.read_bytes() for path in Path("cluster").rglob("*.*")}


subprocess.run(["znoded", "init", "cluster", "--hosts", "127.0.0.1,127.0.0.2,127.0.0.3"], check=True)
assert settings("member-2")["admin"]["edit"]
Path("cluster/cluster.toml").write_text(DESCRIPTION)
before = files()
subprocess.run([*UPDATE, "--dry-run"], check=True)
assert files() == before

subprocess.run(UPDATE, check=True)
after = files()
assert {"oncall.toml", "billing.p12", "member-4/install.sh", "proxy-1/install.sh", "deploy.yml"} <= set(after)
assert all(after[name] == before[name] for name in ("ca.key", "admin.key", "app.key"))
first, second = settings("member-1"), settings("member-2")
assert set(first["cluster"]["members"]) == {"1", "2", "4"}
assert first["cluster"]["members"]["1"]["priority"] == 200
assert "x509:CN=oncall" in first["auth"]["superusers"]
assert first["backup"]["keep"] == second["backup"]["keep"] == 48
assert (first["admin"]["edit"], second["admin"]["edit"]) == (True, False)
assert set(first) - set(second) == {"api"}
subprocess.run(["znoded", "check-config", "--file-only", "cluster/member-4/znoded.toml"], check=True)

Path("cluster/member-1/znoded.toml").write_bytes(b"tick_ms = 1000\n" + after["member-1/znoded.toml"])
edited = files()
assert subprocess.run(UPDATE).returncode == 1
assert files() == edited
