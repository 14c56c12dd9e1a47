"""The configuration and the command line for moving a tenant between two server processes."""

from __future__ import annotations

from tests.support.server_process import ServerProcess
from tests.tenants.harness import identity

AUTH = "digest:super:pw"
TOML = f'[auth]\nsuper_digest = "{identity("super").removeprefix("digest:")}"\n'


def url(server: ServerProcess) -> str:
    return f"http://127.0.0.1:{server.admin_port}"


def sides(source: ServerProcess, target: ServerProcess) -> tuple[str, ...]:
    return "tenant", "move", "billing", "--from", url(source), "--to", url(target), "--auth", AUTH
