"""`znoded serve` and `znoded proxy`: run a server in the foreground."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from znoded.cli.output import stacked
from znoded.config import Config
from znoded.config.loading import read_toml
from znoded.config.options import MEMBER_OPTIONS, PROXY_OPTIONS, ServerOption
from znoded.config.znoded_data import MEMBER_FILES, is_znoded_directory

if TYPE_CHECKING:
    from twisted.application.service import MultiService

    from znoded.service import Options

#: Where the clients of `znoded proxy` connect if there is no configuration.
PROXY_CLIENT = "127.0.0.1:2181"
#: The default data directory with `--members`. It differs from a single server's, so both can be tried in one folder.
CLUSTER_DIRECTORY = "znoded-cluster"
MAX_MEMBERS = 9


def _flag(option: ServerOption) -> Callable[[Any], Any]:
    names = [f"--{option.name}", *([f"-{option.letter}"] if option.letter else [])]
    return click.option(*names, metavar=option.metavar, help=option.help, multiple=option.is_repeatable)


def _arguments(flags: Mapping[str, Any]) -> list[str]:
    """Convert click's option values into command-line arguments for the twistd plugins."""
    return [
        f"--{name.replace('_', '-')}={value}"
        for name, values in flags.items()
        for value in (values if isinstance(values, tuple) else [values])
        if value is not None
    ]


def _single_server(options: Options) -> MultiService:
    """Create the service for a single server. Refuse a data directory that `serve --members` made for a cluster.

    A single server would serve an empty tree from that directory, and the cluster could not start again.
    """
    from znoded import service

    directory = options.config.data_dir
    if not is_znoded_directory(directory) and any(Path(directory).glob(MEMBER_FILES)):
        raise click.ClickException(f"{directory} holds a local cluster: give --members, or another --data-dir")
    return service.makeService(options)


@click.command()
@stacked(*map(_flag, MEMBER_OPTIONS))
@click.option(
    "--members",
    metavar="N",
    type=click.IntRange(1, MAX_MEMBERS),
    help=f"Run a cluster of N processes on loopback, by default with its data in ./{CLUSTER_DIRECTORY}.",
)
@click.option("--test-control", is_flag=True, hidden=True)  # for znoded.testing, also that of other releases
def serve(members: int | None, test_control: bool, **flags: Any) -> None:
    """Run a server, or a local cluster, until Ctrl-C.

    Without a configuration, clients connect to 127.0.0.1:2181, the web page is on 127.0.0.1:8080, and the data is in
    ./znoded-data. Options win over the configuration file. With --members, further members take the next ports.
    """
    from znoded import service
    from znoded.daemon import foreground

    if test_control:
        from znoded.testing.disconnects import disconnect_on_request

        disconnect_on_request()
    options = service.Options()
    if members is None:
        foreground.run(options, _arguments(flags), _single_server)
        return
    if flags["zoo_cfg"]:
        raise click.UsageError("--members cannot be used with --zoo-cfg, which describes one server")
    from znoded.cli.server.local_cluster import run_cluster

    options.parseOptions(_arguments(flags))  # type: ignore[no-untyped-call]
    is_file = Path(flags["config"] or "").is_file()  # a pipe cannot be read again, so its admin.edit stays as it is
    written: Any = read_toml(flags["config"]) if is_file else {}
    is_unset = "edit" not in written.get("admin", {}) if is_file else not flags["config"]
    admin = replace(options.config.admin, edit=True)
    config = replace(options.config, admin=admin) if is_unset else options.config
    is_default = flags["data_dir"] is None and options.config.data_dir == Config().data_dir
    run_cluster(members, config, Path(CLUSTER_DIRECTORY if is_default else config.data_dir).absolute())


@click.command()
@stacked(*map(_flag, PROXY_OPTIONS))
def proxy(**flags: Any) -> None:
    """Run a proxy, which serves clients from a copy of a cluster's tree in memory.

    Without a configuration, clients connect to 127.0.0.1:2181, and the web page is on 127.0.0.1:8080.
    """
    from znoded import proxy_service
    from znoded.daemon import foreground

    if not (flags["config"] or flags["client"]):
        flags["client"] = PROXY_CLIENT
    foreground.run(proxy_service.Options(), _arguments(flags), proxy_service.makeService)
