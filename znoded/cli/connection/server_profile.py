"""Takes a server's own configuration as a command's profile."""

from __future__ import annotations

import os
import socket
from contextlib import suppress
from pathlib import Path
from typing import Any

from znoded.cli.connection.admin_errors import AdminError
from znoded.cli.connection.defaults import DEFAULT_URL, INSTALLED
from znoded.cli.connection.diagnosis import DIAGNOSIS_TIMEOUT_S
from znoded.common.addresses import Address, host_of
from znoded.common.input_files import read_tables


def server_keys(config: Any, directory: Path) -> dict[str, object]:
    """Derive the CLI's connection options from a server's configuration. Raises ValueError or OSError."""
    from znoded.common.key_stores import pem_certificates
    from znoded.config.values import bind_addresses  # imported late: these modules load slowly
    from znoded.net.tls.certificate_hosts import host_names

    try:
        tls = config["client"]["tls"]
        port, interface = bind_addresses(tls["listen"])[0]
        names = host_names(next(pem_certificates((directory / tls["certificate"]).read_bytes())))
        own = config.get("cluster", {}).get("members", {}).get(str(config.get("member")), {})
        named = host_of(own.get("peer") or config.get("proxy", {}).get("name", ""))
        host = max(names, key=lambda each: (each == interface, each == named))  # other servers may share a name
        files = {"tls_ca": tls["client_ca"], "tls_cert": tls["certificate"], "tls_key": tls["private_key"]}
        if "data_dir" in config and os.access(directory / config["data_dir"] / "operator-token", os.R_OK):
            files["data_dir"] = config["data_dir"]
    except (LookupError, TypeError, AttributeError, StopIteration) as error:
        raise ValueError("[client.tls] needs listen, and certificate, private_key and client_ca as PEM") from error
    return {"hosts": str(Address(host, port)), **files}


def is_installed_default(default: Address) -> bool:
    """Return whether to use the locally installed server's configuration in place of the default addresses.

    True if that server uses another client port than the default, and nothing listens at the default client or admin
    address. A hung server counts as listening.
    """
    with suppress(ValueError, LookupError, TypeError, OSError):
        config: Any = read_tables(INSTALLED)
        server_keys(config, Path(INSTALLED).parent)
        from znoded.cli.connection.admin_listener import Listener  # slow, so only where a server is installed
        from znoded.config.values import bind_addresses

        if any(place.port == default.port for place in bind_addresses(config["client"]["listen"])):
            return False
        with suppress(ConnectionRefusedError), socket.create_connection(default, DIAGNOSIS_TIMEOUT_S):
            return False
        try:
            Listener(DEFAULT_URL, None, (), "--admin").connect(DIAGNOSIS_TIMEOUT_S)[0].close()
        except AdminError as error:
            return not isinstance(error.__cause__, TimeoutError)
    return False
