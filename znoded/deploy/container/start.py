"""Prepares the container for its command: drops root, writes zoo.cfg and `myid`, and checks the volumes."""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import ExitStack, suppress
from pathlib import Path

from znoded.common.addresses import is_loopback
from znoded.common.atomic_file import atomic_file
from znoded.common.input_files import read_text
from znoded.common.volume import KEEP_LOG_FILE
from znoded.config import Config, ConfigError, load_zoo_cfg, zoo_cfg
from znoded.config.default_listener import IMAGE_VARIABLE
from znoded.config.values import bind_address
from znoded.config.znoded_data import is_znoded_directory
from znoded.config.zoo_cfg.servers import WILDCARDS
from znoded.config.zoo_cfg.sources import JAAS_FILE, SCRIPTS
from znoded.config.zookeeper_data import find_zookeeper_data
from znoded.deploy.container import ContainerError, probes, user, volumes, warn
from znoded.deploy.container.environment import Line
from znoded.deploy.container.variables import FOR_ZOO_CFG, Variables
from znoded.member.offline_tree import OfflineTree, may_have_writes
from znoded.migrate.files.importer import zookeeper_may_have_writes
from znoded.zab_raft.replica.startup.unused import is_unused_at
from znoded.zab_raft.storage.log_location import LOCATION_FILE


def prepare_server(options: list[str]) -> list[str]:
    """Set up the container for a server, and return the options for `znoded serve`, including `options`.

    Raises ContainerError or OSError.
    """
    variables = Variables(os.environ)
    for name in variables.unknown():
        warn(f"{name} has no effect")
    os.environ.update(variables.flags())
    has_znoded_volume = volumes.has_znoded_volume()  # only root may be able to look into it
    user.drop_root(variables.user, _volumes(variables))
    _provide_jaas(variables.jaas())
    with ExitStack() as undo:  # a rejected value must not stay in a volume, or it would override the correction
        path = _provide_zoo_cfg(variables, undo)
        config = _load(path, variables, undo)
        if has_znoded_volume:
            _check_znoded_volume(config.data_dir)
        _check_volumes(config, variables)
        undo.pop_all()
    probes.record(_listeners(config))
    return [f"--zoo-cfg={path}", *options]


def prepare_program(name: str, arguments: list[str]) -> None:
    """Set up the container for a command other than `zkServer.sh start-foreground`.

    `znoded` and `twistd` drop root. Any other program, such as a shell, stays root and gets a generated zoo.cfg, so
    that a script can add to that file before it starts the server.
    """
    variables = Variables(os.environ)
    os.environ[IMAGE_VARIABLE] = "1"
    if name in ("znoded", "twistd"):
        user.drop_root(variables.user, _volumes(variables) if arguments[:1] in (["serve"], ["restore"]) else ())
    else:
        with suppress(OSError):  # zoo.cfg exists, or the server's startup will write it elsewhere
            _create(_own_zoo_cfg(variables), _zoo_cfg_text(variables), ExitStack())


def _volumes(variables: Variables) -> list[str]:
    return list(dict.fromkeys((variables.data_dir, variables.data_log_dir, *variables.own_dirs, variables.log_dir)))


def _own_zoo_cfg(variables: Variables) -> str:
    return os.path.join(variables.conf_dir, "zoo.cfg")


def _zoo_cfg_text(variables: Variables) -> str:
    stored = _stored_id(variables.data_dir)
    return variables.zoo_cfg(variables.my_id() if stored is None else stored)


def _stored_id(data_dir: str) -> int | None:
    with suppress(OSError, ValueError):
        return int(read_text(os.path.join(data_dir, "myid")))
    return None


def _create(path: str, text: str, undo: ExitStack) -> None:
    """Create a file atomically, and register its removal with `undo`. Raises OSError, also if the file exists."""
    if os.path.lexists(path):
        raise FileExistsError(path)
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with atomic_file(path, 0o666) as file:
        file.write(text.encode(errors="surrogateescape"))
    undo.callback(os.unlink, path)


def _provide_jaas(text: str) -> None:
    """Write `text`, if any, to a JAAS file, and point the JVM flags at that file.

    The file is in a temporary directory, so that no password is stored on a volume. The flag is added to
    `_JAVA_OPTIONS`, which overrides the other variables with JVM flags.
    """
    if text:
        path = os.path.join(probes.scratch_directory(), "jaas.conf")
        with open(path, "w", encoding="utf-8", errors="surrogateescape") as file:
            file.write(text)
        os.environ["_JAVA_OPTIONS"] = f"{os.environ.get('_JAVA_OPTIONS', '')} -D{JAAS_FILE}={path}"


def _provide_zoo_cfg(variables: Variables, undo: ExitStack) -> str:
    """Return the path of zoo.cfg. As in ZooKeeper's image, generate it from the variables only if it is missing."""
    path = _own_zoo_cfg(variables)
    if os.path.lexists(path):
        _check_overruled_variables(path, variables)
        return path
    text = _zoo_cfg_text(variables)
    with suppress(OSError):
        _create(path, text, undo)
        return path
    scratch = probes.scratch_directory()
    for name in (*SCRIPTS, "zoo.cfg"):
        with suppress(FileNotFoundError):
            os.unlink(os.path.join(scratch, name))
    for name in SCRIPTS:  # the scripts must be beside zoo.cfg, and may enable security settings
        os.symlink(os.path.abspath(os.path.join(variables.conf_dir, name)), os.path.join(scratch, name))
    os.environ.setdefault("ZOOCFGDIR", variables.conf_dir)
    _create(path := os.path.join(scratch, "zoo.cfg"), text, undo)
    return path


def _check_overruled_variables(path: str, variables: Variables) -> None:
    """Warn about environment variables that an existing zoo.cfg overrides, as it does in the official image.

    Raises ContainerError if the file lacks a security setting from Bitnami's or Confluent's variables.
    """
    text = read_text(path, strict=False)
    with suppress(ContainerError):
        if text.startswith(_zoo_cfg_text(variables)):
            return
    if lost := [line for line in variables.protections() if line.text not in text.splitlines()]:
        raise ContainerError(
            f"{path} exists and lacks {_origins(lost)}: remove the file, or put the settings into it and remove the "
            "variables"
        )
    if ignored := [*filter(variables.get, FOR_ZOO_CFG), *(line.variable for line in variables.foreign_lines())]:
        warn(f"{path} exists, so it counts in place of {', '.join(dict.fromkeys(ignored))}")


def _origins(lines: Iterable[Line]) -> str:
    return ", ".join(f"{line.key} from {line.variable}" for line in lines)


def _load(path: str, variables: Variables, undo: ExitStack) -> Config:
    """Load a zoo.cfg with the defaults of ZooKeeper's image, creating `myid` if it is missing."""
    with suppress(OSError, ValueError):  # `load_zoo_cfg` reports these errors below
        found = zoo_cfg.read(path, {}, os.environ)
        defaults = ["-Dzookeeper.admin.serverAddress=0.0.0.0"] if found.result("admin.listen") else []
        if not is_loopback(found.text("admin.serverAddress") or ""):  # ZooKeeper's admin port shows no values
            defaults.append("-Dzookeeper.znoded.admin.anonymousReads=false")
        defaults += [f"-Dzookeeper.log.dir={variables.log_dir}"] if found.result("audit.file") else []
        # JAVA_TOOL_OPTIONS is read before the other flag variables, so the user's settings win.
        os.environ["JAVA_TOOL_OPTIONS"] = " ".join([*defaults, os.environ.get("JAVA_TOOL_OPTIONS", "")])
        if data_dir := found.result("data_dir"):
            _provide_my_id(data_dir, variables, undo)
    try:
        return load_zoo_cfg(path)[0]
    except ConfigError as error:
        named = [line for line in variables.foreign_lines() if line.key in str(error)]
        raise ContainerError(str(error) + (f"\n  ({_origins(named)})" if named else "")) from error


def _provide_my_id(data_dir: str, variables: Variables, undo: ExitStack) -> None:
    path = os.path.join(data_dir, "myid")
    try:
        if _corrects_default_id(data_dir, variables):
            os.unlink(path)
        _create(path, f"{variables.my_id()}\n", undo)
    except FileExistsError:
        if variables.get(variables.id_variable) and _stored_id(data_dir) != variables.my_id():
            warn(f"{path} exists, so it counts in place of {variables.id_variable}, which differs")
    except OSError as error:
        raise ContainerError(
            f"user {os.geteuid()} cannot write to {data_dir}: {error.strerror}; give the volume to that user"
        ) from error


def _corrects_default_id(data_dir: str, variables: Variables) -> bool:
    """Return whether to overwrite `myid` with the server id from the environment.

    True only if an earlier start without that variable wrote the default id 1, and the server has no data yet.
    """
    if not variables.get(variables.id_variable) or _stored_id(data_dir) != 1 or variables.my_id() == 1:
        return False
    return not find_zookeeper_data(data_dir) and is_unused_at(data_dir, OfflineTree())


def _check_znoded_volume(data_dir: str) -> None:
    """Raise ContainerError if the server would begin a new tree in `data_dir`, outside the volume `ZNODED_VOLUME`."""
    volume = volumes.ZNODED_VOLUME
    if not (is_znoded_directory(data_dir) or Path(data_dir).resolve().is_relative_to(volume)):
        raise ContainerError(
            f"there is a volume at {volume}, but the server would start without its data in {data_dir}: unmount it, or "
            f"give the container --user 10001 and the command `znoded serve --data-dir={volume}/data --client=tcp:2181`"
        )


def _check_volumes(config: Config, variables: Variables) -> None:
    """Check that the server's choice of volumes neither hides nor loses data.

    Raises ContainerError if the server would start empty, or import outdated ZooKeeper files, while data exists
    elsewhere. If the data directory is on a persistent volume and the log directory is not, arrange for a new
    write-ahead log to be created in the data directory.
    """
    used = [path for path in (config.data_dir, config.log.dir) if path]
    unused = volumes.unused_data_dirs(used, variables.own_dirs)
    if others := " and ".join(unused):
        is_empty = not any(map(volumes.has_data, used)) or _hides_writes(config, unused)
        of_znoded = filter(is_znoded_directory, unused)
        if is_empty or (not is_znoded_directory(config.data_dir) and any(map(may_have_writes, of_znoded))):
            start = "start empty" if is_empty else "import ZooKeeper's files, which may be older,"
            raise ContainerError(
                f"there is data in {others}, but the server would {start} in {config.data_dir}: mount that volume "
                "there, or name it in ZOO_DATA_DIR and ZOO_DATA_LOG_DIR (in a zoo.cfg: dataDir and dataLogDir)"
            )
        warn(f"the data in {others} is not served: the server uses {' and '.join(used)}")
    if not config.log.dir and (detached := volumes.detached_log(config.data_dir)):
        raise ContainerError(
            f"{config.data_dir} has ZooKeeper's snapshots, but its newest writes were in {detached}: mount the old "
            "container's volume there, or a new one to go on without them"
        )
    if not volumes.is_persistent(config.data_dir):
        if kept := volumes.persistent_dirs(config.log.dir):
            warn(
                f"the data is in {config.data_dir}, which is not on a named volume as {kept[0]} is, so it is lost "
                "with this container's anonymous volumes: take a backup, and restore it into a named volume"
            )
    elif config.log.dir and not volumes.is_persistent(config.log.dir):
        if os.path.exists(os.path.join(config.data_dir, LOCATION_FILE)):
            warn(f"{config.log.dir} is not on a named volume, and the server cannot start without the log in it")
        else:
            with suppress(FileExistsError):
                _create(os.path.join(config.data_dir, KEEP_LOG_FILE), "", ExitStack())


def _hides_writes(config: Config, others: list[str]) -> bool:
    """Return whether the server's data directory has no client writes while one of the unused `others` may have some.

    This can happen if the server was once started on its directory just as a test, which initializes that directory.
    """
    if config.migrate is not None or _may_have_writes(config.data_dir, config.log.dir):
        return False
    return any(map(_may_have_writes, others))


def _may_have_writes(data_dir: str, log_dir: str | None = None) -> bool:
    if is_znoded_directory(data_dir) and may_have_writes(data_dir):
        return True
    return find_zookeeper_data(data_dir, log_dir) is not None and zookeeper_may_have_writes(data_dir, log_dir)


def _listeners(config: Config) -> probes.Listeners:
    admin = [config.admin.listen] if config.admin.listen and not config.admin.tls else []
    client_host, client_port = _address([*config.client.listen, *config.client.tls_listen])
    admin_host, admin_port = _address(admin)
    is_tls, is_standalone = not config.client.listen, not config.cluster.members
    return probes.Listeners(client_host, client_port, is_tls, admin_host, admin_port, is_standalone, config.data_dir)


def _address(endpoints: Iterable[str]) -> tuple[str, int]:
    for bind in filter(None, map(bind_address, endpoints)):
        return "127.0.0.1" if bind.interface in WILDCARDS else bind.interface, bind.port
    return "", 0
