"""The `ZOO_*` variables of ZooKeeper's official image, and the zoo.cfg that they stand for."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from znoded.config.addresses import is_port
from znoded.config.values import shown
from znoded.config.zoo_cfg.translation import is_on
from znoded.container import ContainerError

DIRECTORIES = {"ZOO_CONF_DIR": "/conf", "ZOO_DATA_DIR": "/data", "ZOO_DATA_LOG_DIR": "/datalog", "ZOO_LOG_DIR": "/logs"}
#: Variable -> its key in zoo.cfg, and its default. A key without a value is left out.
KEYS = {
    "ZOO_TICK_TIME": ("tickTime", "2000"),
    "ZOO_INIT_LIMIT": ("initLimit", "5"),
    "ZOO_SYNC_LIMIT": ("syncLimit", "2"),
    "ZOO_AUTOPURGE_SNAPRETAINCOUNT": ("autopurge.snapRetainCount", ""),
    "ZOO_AUTOPURGE_PURGEINTERVAL": ("autopurge.purgeInterval", ""),
    "ZOO_MAX_CLIENT_CNXNS": ("maxClientCnxns", "60"),
    "ZOO_STANDALONE_ENABLED": ("standaloneEnabled", "true"),
    "ZOO_ADMINSERVER_ENABLED": ("admin.enableServer", "true"),
    "ZOO_4LW_COMMANDS_WHITELIST": ("4lw.commands.whitelist", ""),
}
#: The variables that count only if there is no zoo.cfg yet.
FOR_ZOO_CFG = (*KEYS, "ZOO_SERVERS", "ZOO_CFG_EXTRA")
_KNOWN = {*DIRECTORIES, *FOR_ZOO_CFG, "ZOO_MY_ID"}
#: What Kubernetes sets for a Service, and the client port of ZooKeeper 3.4's image.
_SERVICE_LINK = re.compile(r".*_(SERVICE_(HOST|PORT).*|PORT_[0-9]+_TCP.*)|ZOO(KEEPER)?_PORT")
#: Switches of Bitnami's image. To ignore one would leave open what it closes.
_FOREIGN_PROTECTION = re.compile(r"ZOO_(ENABLE_(QUORUM_)?AUTH|TLS_(CLIENT|QUORUM)_ENABLE)")
_SERVERS_EXAMPLE = "server.1=zoo1:2888:3888;2181 server.2=zoo2:2888:3888;2181 server.3=zoo3:2888:3888;2181"


class Variables:
    """A container's environment. An empty variable counts as absent."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self._environment = environment
        self.conf_dir, self.data_dir, self.data_log_dir, self.log_dir = (
            self.get(name) or default for name, default in DIRECTORIES.items()
        )

    def get(self, name: str) -> str:
        """The value on one line, without the quotes that `- NAME="value"` in a compose file leaves around it."""
        value = " ".join(self._environment.get(name, "").split())
        return value[1:-1].strip() if re.fullmatch(r""""[^"]*"|'[^']*'""", value) else value

    def my_id(self) -> int:
        """The number of this member. Raises ContainerError."""
        text = self.get("ZOO_MY_ID") or "1"
        if not re.fullmatch("[0-9]{1,18}", text):
            raise ContainerError(f"ZOO_MY_ID is {shown(text)}: it must be the N of this member's server.N")
        return int(text)

    def zoo_cfg(self, member: int, has_log_dir: bool) -> str:
        """The text of zoo.cfg. Raises ContainerError."""
        values = {"dataDir": self.data_dir, "dataLogDir": self.data_log_dir if has_log_dir else ""}
        values |= {key: self.get(name) or default for name, (key, default) in KEYS.items()}
        port = self.get("ZOO_PORT") if is_port(self.get("ZOO_PORT")) else "2181"
        servers, extra = self._servers() or [f"server.{member}=localhost:2888:3888;{port}"], self._extra()
        if not any(re.match(r"server\..*;.|clientPort=|secureClientPort=", line) for line in (*servers, *extra)):
            values["clientPort"] = port
        lines = [f"{key}={value}" for key, value in values.items() if value]
        return "".join(f"{line}\n" for line in (*lines, *servers, *extra))

    def _servers(self) -> list[str]:
        """Lines that name no server would make each container a standalone server with a tree of its own."""
        lines = self.get("ZOO_SERVERS").split()
        if lines and not (lines[0].startswith("server.") and all("=" in line[1:-1] for line in lines)):
            raise ContainerError(f"ZOO_SERVERS is {shown(' '.join(lines))}: it must have the form {_SERVERS_EXAMPLE}")
        return lines

    def _extra(self) -> list[str]:
        lines = self.get("ZOO_CFG_EXTRA").split()
        if any(line.startswith("=") for line in lines):
            raise ContainerError("ZOO_CFG_EXTRA is split at blanks, so write KEY=VALUE with no blank around the =")
        return lines

    def unknown(self) -> Iterator[str]:
        """The variables that seem meant for the server and have no effect. Raises ContainerError if that is unsafe."""
        for name in sorted(self._environment):
            if not re.match("ZOO(KEEPER)?_", name) or name in _KNOWN or _SERVICE_LINK.fullmatch(name):
                continue
            if _FOREIGN_PROTECTION.fullmatch(name) and is_on(self.get(name)):
                raise ContainerError(
                    f"{name} is a variable of Bitnami's image and would protect nothing here: "
                    "put ZooKeeper's own settings into ZOO_CFG_EXTRA or JVMFLAGS, and remove it"
                )
            if name == "ZOOKEEPER_SERVERS" and self.get(name) and not self.get("ZOO_SERVERS"):
                raise ContainerError(f"{name} is a variable of Confluent's image: set ZOO_SERVERS and ZOO_MY_ID")
            yield name
