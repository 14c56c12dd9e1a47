"""Makes a profile of a server's own configuration, and says when that of this machine is the default."""

from __future__ import annotations

import os
import re
import socket
from contextlib import suppress
from pathlib import Path
from typing import Any

from znoded.addresses import Address, host_of
from znoded.cli.connection.admin_listener import DEFAULT_URL, AdminError, Listener
from znoded.cli.connection.diagnosis import DIAGNOSIS_TIMEOUT_S
from znoded.input_files import read_tables

INSTALLED = "/etc/znoded/znoded.toml"


def server_profile(config: Any, directory: Path) -> dict[str, object]:
    """The keys of a profile for the server with these tables. Raises ValueError or OSError."""
    from znoded.net.tls.certificate_hosts import host_names  # these imports take long
    from znoded.net.tls.key_stores import pem_certificates

    try:
        tls = config["client"]["tls"]
        port = re.findall(r"(?:'tcp6?:|:(?=\d+'))(\d+)", listen := repr(tls["listen"]))[0]
        names = host_names(next(pem_certificates((directory / tls["certificate"]).read_bytes())))
        own = config.get("cluster", {}).get("members", {}).get(str(config.get("member")), {})
        named = host_of(own.get("peer") or config.get("proxy", {}).get("name", ""))
        host = max(names, key=lambda each: (f"'{each}:" in listen, each == named))  # other servers may share a name
        files = {"tls_ca": tls["client_ca"], "tls_cert": tls["certificate"], "tls_key": tls["private_key"]}
        if "data_dir" in config and os.access(directory / config["data_dir"] / "operator-token", os.R_OK):
            files["data_dir"] = config["data_dir"]
    except (LookupError, TypeError, AttributeError, StopIteration) as error:
        raise ValueError("[client.tls] needs listen, and certificate, private_key and client_ca as PEM") from error
    return {"hosts": str(Address(host, int(port))), **files}


def is_installed_default(default: Address) -> bool:
    """Whether the installed server lacks the default client port, and nothing, not even a hung server, is a default."""
    with suppress(ValueError, LookupError, TypeError, OSError):
        config: Any = read_tables(INSTALLED)
        server_profile(config, Path(INSTALLED).parent)
        if str(default.port) in str(config["client"]["listen"]):
            return False
        with suppress(ConnectionRefusedError), socket.create_connection(default, DIAGNOSIS_TIMEOUT_S):
            return False
        try:
            Listener(DEFAULT_URL, None, (), "--admin").connect(DIAGNOSIS_TIMEOUT_S)[0].close()
        except AdminError as error:
            return not isinstance(error.__cause__, TimeoutError)
    return False
