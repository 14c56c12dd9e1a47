"""Translates a zoo.cfg, with the files that ZooKeeper reads beside it, into the tables of a TOML configuration.

Every setting is applied, or noted as having no effect, or refused because znoded would be less strict without it.
`keys` has the tables that decide which. Settings that depend on each other are read by the functions in `STEPS`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from znoded.config.zoo_cfg import clients, directories, kerberos, keys, listeners, quorum, sasl, servers, sources
from znoded.config.zoo_cfg.translation import NO_JVM, Jvm, Translation

__all__ = ["NO_JVM", "Jvm", "Translation", "read", "read_service"]

#: Which server this is, and where it keeps its data.
PLACE_STEPS = (directories.put_directories, servers.put_members)
#: In this order: a step may look at what earlier ones have put into the translation.
STEPS = (
    keys.take_conditional_protections,
    keys.drop_misspelt_switches,
    *PLACE_STEPS,
    listeners.put_tls,
    listeners.put_client,
    listeners.put_admin,
    listeners.put_metrics,
    sasl.put_users,
    kerberos.refuse_unused_rules,
    quorum.put_protection,
    clients.put_required_schemes,
    clients.put_superusers,
    clients.put_audit,
    keys.put_plain_keys,
    keys.refuse_what_is_lacking,
    keys.note_the_rest,
)


def read(
    path: str,
    overrides: Mapping[str, object],
    environment: Mapping[str, str],
    *,
    as_zookeeper: bool = False,
    jvm: Jvm = NO_JVM,
) -> Translation:
    """Translate the zoo.cfg at `path`. `overrides` are the command line's keys, `environment` is the process's.

    `as_zookeeper` leaves out what ZooKeeper ignores, for a member that must behave as the running `jvm` does.
    Raises OSError when the zoo.cfg cannot be read, and ValueError when it is not a properties file.
    """
    return _translated(Translation(path, overrides, as_zookeeper, jvm), environment, STEPS)


def read_service(path: str, number: int) -> Translation:
    """What server `number` of an ensemble offers, from a copy of its file on any machine. Raises as `read` does."""
    result = Translation(path, {"member": number, "cluster.members": [number]}, as_zookeeper=True)
    return _translated(result, {}, [step for step in STEPS if step not in PLACE_STEPS])


def _translated(
    result: Translation, environment: Mapping[str, str], steps: Iterable[Callable[[Translation], None]]
) -> Translation:
    sources.collect(result, environment)
    for step in steps:
        step(result)
    result.notes = sorted(set(result.notes))
    return result
