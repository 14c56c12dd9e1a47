"""A coordination service that speaks the ZooKeeper client protocol.

`command.py` is the `znoded` command. `service.py` and `proxy_service.py` start a member or a proxy, which `daemon/`
assembles. Begin with docs/internals/architecture.md, which lists the packages and follows a write through them.

PYTEST_DONT_REWRITE: without this word, pytest warns if a package with a plugin was imported before it started.
"""

__version__ = "0.11.0"
