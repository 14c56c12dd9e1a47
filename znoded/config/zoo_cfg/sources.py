"""Collects ZooKeeper's settings: the keys of zoo.cfg and its dynamic file, and the flags of its JVM or scripts."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from dataclasses import replace

import javaproperties

from znoded.common.input_files import read_text
from znoded.config.zoo_cfg.shell import UNKNOWN, Script
from znoded.config.zoo_cfg.translation import Setting, Translation

PREFIX = "zookeeper."
JAAS_FILE = "java.security.auth.login.config"
KRB5_CONF = "java.security.krb5.conf"
KRB5_REALM = "java.security.krb5.realm"
#: The scripts beside zoo.cfg, in the order in which they are sourced. The first is Debian's.
SCRIPTS = ("environment", "zookeeper-env.sh", "java.env")
#: The variables that end up on ZooKeeper's command line, in order. The last flag for a property wins.
FLAG_VARIABLES = (
    *("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "JAVA_OPTS"),
    *("KAFKA_HEAP_OPTS", "KAFKA_JVM_PERFORMANCE_OPTS", "KAFKA_GC_LOG_OPTS", "KAFKA_JMX_OPTS", "KAFKA_LOG4J_OPTS"),
    *("KAFKA_OPTS", "EXTRA_ARGS", "PULSAR_EXTRA_OPTS"),
    *("SERVER_JVMFLAGS", "JVMFLAGS", "_JAVA_OPTIONS"),
)
#: Properties that ZooKeeper reads only from JVM flags, because it adds `PREFIX` to the keys of zoo.cfg.
FLAG_ONLY = re.compile(r"jute\.maxbuffer|readonlymode\.enabled|znode\.container\..*")
#: The system properties without `PREFIX` that ZooKeeper uses. The first three name Java's JAAS and Kerberos setup,
#: which a flag outside the known scripts may set too.
UNPREFIXED = re.compile(rf"{re.escape(JAAS_FILE)}|{re.escape(KRB5_CONF)}|{re.escape(KRB5_REALM)}|{FLAG_ONLY.pattern}")
#: Keys that ZooKeeper takes from zoo.cfg only; a JVM flag of that name does nothing.
FILE_ONLY = re.compile(
    r"dataDir|dataLogDir|(client|secureClient)Port(Address)?|clientPortListenBacklog|tickTime|maxClientCnxns|"
    r"(min|max)SessionTimeout|quorumListenOnAllIPs|dynamicConfigFile|(standalone|reconfig)Enabled|portUnification|"
    r"(server|group|weight|metricsProvider)\..*"
)
#: Keys that can disable a security check. They are applied only if ZooKeeper would certainly apply them.
LOOSENING = re.compile(
    r"skipACL|superUser(\..*)?|X509AuthenticationProvider\.superUser|portUnification|ssl\.(quorum\.)?clientAuth|"
    r"ssl\.quorum\.(clientH|h)ostnameVerification|znoded\.admin\.anonymousReads"
)
#: Settings whose value is a path, which Java resolves against its working directory.
PATHS = rf"data(Log)?Dir|dynamicConfigFile|.*Store\.(location|passwordPath)|{re.escape(KRB5_CONF)}"
#: What Java's `String.trim` removes.
_TRIMMED = "".join(map(chr, range(33)))


class EmptyFile(ValueError):
    """A zoo.cfg has only blanks and comments."""


def collect(result: Translation, environment: Mapping[str, str]) -> None:
    """Read zoo.cfg, its dynamic file and the JVM flags into `result.settings`. As in ZooKeeper, the files win."""
    in_file = _file_settings(result.path, result)
    if not in_file:
        raise EmptyFile("it has no settings")
    if result.jvm.gap:
        _add_script_flags(result, environment)
    for flag in result.jvm.flags:
        _add_flag(flag, result.jvm.name, result)
    result.conditional = [setting for setting in result.conditional if setting.key not in in_file]
    result.settings |= in_file
    for key in result.matching(PATHS):
        if (setting := result.settings[key]).value:
            result.settings[key] = replace(setting, value=os.path.join(result.jvm.directory, setting.value))
    if (dynamic := result.text("dynamicConfigFile")) is None:
        return
    try:
        in_dynamic = _file_settings(dynamic, result)
    except (OSError, ValueError) as error:
        result.refuse("dynamicConfigFile", f"{dynamic} cannot be read: {reason(error)}", error)
        return
    if not (in_dynamic or result.matching(r"server\..*")):
        advice = "restore its server lines, or remove this key for a standalone server"
        result.refuse("dynamicConfigFile", f"{dynamic} has no settings, as after a failed template or copy: {advice}")
    result.settings |= in_dynamic


def reason(error: Exception) -> str:
    """Return the message of an error from reading a file, without the file's path."""
    return str(error.strerror if isinstance(error, OSError) else error)


def properties(text: str) -> Iterator[Setting]:
    """Yield the entries of a Java properties file, trimmed as in ZooKeeper. Raises ValueError for a bad escape."""
    for entry in javaproperties.parse(text):
        if isinstance(entry, javaproperties.KeyValue):
            raw = re.sub(r"^\s*[^=:\s]*\s*[=:]?", "", entry.source).strip()
            yield Setting(entry.key.strip(_TRIMMED), entry.value.strip(_TRIMMED), raw=raw)


def _file_settings(path: str, result: Translation) -> dict[str, Setting]:
    found: dict[str, Setting] = {}
    for setting in properties(read_text(path, strict=False)):  # ZooKeeper takes any bytes in a comment
        if re.search("[\udc80-\udcff]", setting.key + setting.raw):
            raise ValueError(f"the line of {setting.key!a} is not UTF-8; save the file as UTF-8")
        if found.get(setting.key, setting).value != setting.value:
            result.notes.append(f"{setting.name}: is there more than once, the last one counts")
        found[setting.key] = setting
    for prefixed in [found.pop(key) for key in list(found) if key.startswith(PREFIX)]:
        key = prefixed.key.removeprefix(PREFIX)
        if key in found or LOOSENING.fullmatch(key) or result.as_zookeeper:
            result.notes.append(f"{prefixed.name}: has no effect, as in ZooKeeper: keys of zoo.cfg have no prefix")
        else:
            result.notes.append(f"{prefixed.name}: is read as {key}; ZooKeeper ignores it because of its prefix")
            found[key] = Setting(key, prefixed.value, raw=prefixed.raw)
    ignored = FLAG_ONLY if result.jvm.gap else UNPREFIXED
    for key in [key for key in found if result.as_zookeeper and ignored.fullmatch(key)]:
        result.notes.append(f"{found.pop(key).name}: has no effect, as in ZooKeeper: write -D{key} into java.env")
    return found


def _add_script_flags(result: Translation, environment: Mapping[str, str]) -> None:
    script = _read_scripts(result, environment)
    for variable, text, path in script.conditional:
        if variable != "CLIENT_JVMFLAGS":
            result.conditional += filter(None, (_setting(flag, path) for flag in text.split()))
    for variable in FLAG_VARIABLES:
        for flag in script.variables.get(variable, "").split():
            written = (path for name, value, path in script.assignments if name == variable and flag in value)
            source = f"${variable}" if flag in environment.get(variable, "") else next(written, f"${variable}")
            if re.match(f"{UNKNOWN}|-D(zookeeper[^=]*)?{UNKNOWN}|@", flag):
                why = "takes flags from a command or a file, so a protection could be missed; write the flags out"
                result.refuse(f"{variable} (in {source})", why)
            else:
                _add_flag(flag, source, result)


def _add_flag(flag: str, source: str, result: Translation) -> None:
    if (setting := _setting(flag, source)) is None:
        return
    is_conditional = any((each.key, each.value) == (setting.key, setting.value) for each in result.conditional)
    if result.as_zookeeper and flag.startswith(f"-D{PREFIX}") and FLAG_ONLY.fullmatch(setting.key):
        result.notes.append(f"{flag} (in {source}): has no effect, as in ZooKeeper: this flag has no prefix")
    elif FILE_ONLY.fullmatch(setting.key):
        result.notes.append(f"{setting.name}: has no effect, as in ZooKeeper: it counts in zoo.cfg only")
    elif is_conditional and LOOSENING.fullmatch(setting.key):
        result.notes.append(f"{setting.name}: has no effect, because it is set under a condition; put it into zoo.cfg")
    else:
        if is_conditional:
            result.notes.append(f"{setting.name}: is set under a condition, which znoded takes as true")
        result.settings[setting.key] = setting


def _setting(flag: str, source: str) -> Setting | None:
    """Parse a JVM flag `-Dname=value` into a setting. Return None if it is not a ZooKeeper property."""
    name, _, value = flag.removeprefix("-D").partition("=")
    if flag.startswith("-D") and (name.startswith(PREFIX) or UNPREFIXED.fullmatch(name)):
        return Setting(name.removeprefix(PREFIX), value, source)
    return None


def _read_scripts(result: Translation, environment: Mapping[str, str]) -> Script:
    directory = os.path.dirname(result.path)
    home = os.path.dirname(os.path.abspath(directory))
    # The variables that zkEnv.sh sets before it sources the scripts. An inherited JAVA_OPTS is for other programs.
    preset = {"ZOOCFGDIR": os.path.abspath(directory), "ZOOBINDIR": f"{home}/bin", "ZOOKEEPER_PREFIX": home}
    script = Script({**preset, **environment, "JAVA_OPTS": ""})
    for path in (os.path.join(directory, name) for name in SCRIPTS):
        if os.path.isfile(path):
            try:
                script.read(path)
            except (OSError, ValueError, RecursionError) as error:
                named = error.filename if isinstance(error, OSError) else path
                result.refuse(named, f"cannot be read, so a protection could be missed: {reason(error)}")
    result.notes += [f"{path}: is sourced but was not found; JVM flags in it are not seen" for path in script.not_found]
    return script
