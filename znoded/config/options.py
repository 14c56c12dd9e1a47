"""The command-line options of a server: the same for `znoded serve`, `znoded proxy` and the twistd plugins."""

from __future__ import annotations

from typing import NamedTuple


class ServerOption(NamedTuple):
    """A command-line option of a server that takes a value. `letter` is its short form."""

    name: str
    metavar: str
    help: str
    letter: str | None = None
    is_repeatable: bool = False


_COMMON = (
    ServerOption("config", "FILE", "TOML file with the configuration.", "c"),
    ServerOption(
        "client",
        "ADDRESS",
        "Where clients connect: HOST:PORT or a Twisted endpoint. May be given several times.",
        is_repeatable=True,
    ),
    ServerOption("admin", "ADDRESS", "Where the web page, health, metrics and commands are served; '' for nowhere."),
    ServerOption("api", "ADDRESS", "Where the HTTP API is served."),
    ServerOption("log-format", "FORMAT", "Format of log lines: text or json. [default: text]"),
    ServerOption("log-level", "LEVEL", "Lowest level to log: debug, info, warn or error. [default: info]"),
    ServerOption("workers", "N", "Number of further processes that share the client ports. [default: 0]"),
)
MEMBER_OPTIONS = (
    *_COMMON,
    ServerOption("zoo-cfg", "FILE", "A ZooKeeper's zoo.cfg, instead of a TOML file."),
    ServerOption("data-dir", "DIR", "Data directory. [default: ./znoded-data]", "d"),
)
PROXY_OPTIONS = (
    *_COMMON,
    ServerOption(
        "upstream",
        "ADDRESSES",
        "HOST:PORT[,HOST:PORT...]: peer ports of members, or proxy.listen of a standalone server or a proxy.",
        is_repeatable=True,
    ),
)
