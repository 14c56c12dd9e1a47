"""Generates a zoo.cfg from the environment variables of the official, Bitnami and Confluent ZooKeeper images."""

from __future__ import annotations

import re
from collections.abc import Mapping

from znoded.common.addresses import is_port
from znoded.config.values import shown
from znoded.config.zoo_cfg.sources import FLAG_VARIABLES
from znoded.config.zookeeper_data import find_zookeeper_data
from znoded.deploy.container import ContainerError, bitnami, confluent, user, volumes
from znoded.deploy.container.environment import Environment, Line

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
#: The official image's variables that apply only if there is no zoo.cfg yet.
FOR_ZOO_CFG = (*KEYS, "ZOO_SERVERS", "ZOO_CFG_EXTRA")
#: The names that different images use for the same setting. The first variable that is set wins.
_MY_ID = ("ZOO_MY_ID", "ZOO_SERVER_ID", "ZOOKEEPER_SERVER_ID")
_PORT = ("ZOO_PORT", "ZOO_PORT_NUMBER", "ZOOKEEPER_CLIENT_PORT")
_SERVERS = ("ZOO_SERVERS", "ZOOKEEPER_SERVERS")
#: Not security settings, despite their names: Compose files copy them from Kafka, and Confluent's image ignores them.
_NO_PROTECTION = re.compile(
    "ZOOKEEPER_(SASL_ENABLED|SET_ACL|SSL_CLIENT_ENABLE|SSL_KEY_(PASSWORD|CREDENTIALS)|"
    "SSL_(KEY|TRUST)STORE_(FILENAME|CREDENTIALS))"
)
_NO_ADMIN = "admin.enableServer=false"


class Variables:
    """The server's settings, derived from the container's environment and volumes. Raises ContainerError."""

    def __init__(self, variables: Mapping[str, str]) -> None:
        self._environment = environment = Environment(variables)
        self.get = environment.get
        conf_dir, data_dir, data_log_dir, self.log_dir = (self.get(name) or path for name, path in DIRECTORIES.items())
        self.conf_dir = volumes.conf_dir(conf_dir)
        #: The official image's data and log directories. The server may use another image's volume instead.
        self.own_dirs = data_dir, data_log_dir
        self.data_dir, self.data_log_dir = volumes.choose(data_dir, data_log_dir)
        is_bitnami = any(map(environment.is_on, bitnami.PROTECTIONS)) or volumes.is_bitnamis(self.data_dir, data_dir)
        self.user = user.BITNAMI if is_bitnami else user.ZOOKEEPER

    def _first(self, names: tuple[str, ...]) -> str:
        return [*filter(self.get, names), names[0]][0]

    @property
    def id_variable(self) -> str:
        """The name of the environment variable that holds this member's server id."""
        return self._first(_MY_ID)

    def my_id(self) -> int:
        """Return this member's server id from the environment; 1 by default. Raises ContainerError."""
        text = self.get(self.id_variable) or "1"
        if not re.fullmatch("[0-9]{1,18}", text):
            raise ContainerError(f"{self.id_variable} is {shown(text)}: it must be the N of this member's server.N")
        return int(text)

    def foreign_lines(self) -> list[Line]:
        """Return the zoo.cfg lines for Bitnami's and Confluent's variables. Raises ContainerError."""
        has_zookeeper_data = find_zookeeper_data(self.data_dir, self.data_log_dir) is not None
        lines = (*confluent.lines(self._environment), *bitnami.lines(self._environment, has_zookeeper_data))
        return list({line.key: line for line in lines if line.value}.values())

    def protections(self) -> list[Line]:
        """Return the zoo.cfg lines made from Bitnami's and Confluent's security variables. Raises ContainerError."""
        protects = self._environment.protects
        return [line for line in self.foreign_lines() if protects(line.variable) or line.text == _NO_ADMIN]

    def jaas(self) -> str:
        """Return the text of a JAAS file for the logins in the environment; empty for none. Raises ContainerError."""
        return bitnami.jaas(self._environment)

    def flags(self) -> dict[str, str]:
        """Return the environment variables that hold JVM flags, with outer quotes removed. Raises ContainerError."""
        return {name: value for name in FLAG_VARIABLES if (value := self.get(name))}

    def zoo_cfg(self, member: int) -> str:
        """Generate the text of zoo.cfg for the server with the id `member`. Raises ContainerError."""
        has_log_dir = volumes.should_use_log_dir(self.data_log_dir, self.data_dir)
        values = {"dataDir": self.data_dir, "dataLogDir": self.data_log_dir if has_log_dir else ""}
        values |= dict(KEYS.values())
        if self.get("ZOOKEEPER_CLIENT_PORT") or self.get("ZOOKEEPER_SECURE_CLIENT_PORT"):
            # Confluent's image writes neither key, so ZooKeeper's default or a JVM flag applies.
            values |= {"tickTime": "3000", "admin.enableServer": ""}
        foreign = {line.key: line for line in self.foreign_lines()}
        values |= {key: value for name, (key, _) in KEYS.items() if (value := self.get(name))}
        port, servers, extra = self._port(), self._environment.server_lines(self._first(_SERVERS)), self._extra()
        servers = servers or [f"server.{member}=localhost:2888:3888" + (port and f";{port}")]
        if not any(re.match(r"server\..*;.|clientPort=|secureClientPort=", line) for line in (*servers, *extra)):
            values["clientPort"] = port
        lines = [f"{key}={value}" for key, value in values.items() if value and key not in foreign]
        return "".join(f"{line}\n" for line in (*lines, *(line.text for line in foreign.values()), *servers, *extra))

    def _port(self) -> str:
        """Return the plain client port. As in Confluent's image, it is empty if only the TLS port is configured."""
        provided = [name for name in _PORT if self.get(name)]
        if self.get("ZOOKEEPER_SECURE_CLIENT_PORT") and "ZOOKEEPER_CLIENT_PORT" not in provided:
            return ""
        if wrong := next((name for name in provided if name != "ZOO_PORT" and not is_port(self.get(name))), None):
            raise ContainerError(f"{wrong} is {shown(self.get(wrong))}: it must be a port")
        return next(filter(is_port, map(self.get, provided)), "2181")

    def _extra(self) -> list[str]:
        lines = self.get("ZOO_CFG_EXTRA").split()
        if any(line.startswith("=") for line in lines):
            raise ContainerError("ZOO_CFG_EXTRA is split at blanks, so write KEY=VALUE with no blank around the =")
        return lines

    def unknown(self) -> list[str]:
        """Return unrecognized `ZOO*` variables. Raises ContainerError if any looks like a security setting."""
        for name in (*FOR_ZOO_CFG, *_MY_ID, *_PORT, *_SERVERS):  # reading a variable marks it as known
            self.get(name)
        self.foreign_lines()
        self.jaas()
        names = list(self._environment.unused())
        if unsafe := [name for name in filter(self._environment.protects, names) if not _NO_PROTECTION.fullmatch(name)]:
            raise ContainerError(
                f"{', '.join(unsafe)}: not known, and the name suggests a protection. Put ZooKeeper's own setting "
                "into ZOO_CFG_EXTRA or JVMFLAGS, and remove the variable"
            )
        return names
