"""Every setting of a zoo.cfg, alone and beside what overrides it, with the whole configuration and all its notes."""

import re
import tomllib
from dataclasses import replace

import pytest

from tests.config.zoo_cfg import general_cases, security_cases
from tests.config.zoo_cfg.cases import PATH, PLAIN, check
from znoded.config import load_zoo_cfg, parse, zoo_cfg
from znoded.config.toml_writing import to_toml
from znoded.config.zoo_cfg import Jvm, keys

pytestmark = pytest.mark.usefixtures("workdir")
TABLES = general_cases.TABLES | security_cases.TABLES
CASES = [case for table in TABLES.values() for case in table]
#: For each setting, a row that loads with it. Those that change more keys are preferred.
EXAMPLES = {
    name: case for case in sorted(CASES, key=lambda each: len(each.keys)) if not case.refused for name in case.settings
}
#: The beginnings of the keys that are no system properties in ZooKeeper.
FILE_ONLY = (
    *("dataDir", "dataLogDir", "clientPort", "secureClientPort", "tickTime", "maxClientCnxns", "minSessionTimeout"),
    *("maxSessionTimeout", "quorumListenOnAllIPs", "dynamicConfigFile", "standaloneEnabled", "reconfigEnabled"),
    *("portUnification", "server.", "group.", "weight.", "metricsProvider."),
)


def with_flags(case, settings):
    unprefixed = "java.", "jute.", "readonlymode.", "znode."
    flags = [
        f"-D{'' if name.startswith(unprefixed) else 'zookeeper.'}{name}={value}" for name, value in settings.items()
    ]
    return case(jvm=Jvm("the JVM", tuple(flags), gap=""))


def distinct(cases):
    return {id(each): each for each in cases}.values()


@pytest.mark.tier("ci")
@pytest.mark.parametrize("table", TABLES)
def test_the_settings_give_this_configuration(table):
    check(TABLES[table])


def test_a_system_property_does_what_its_key_does():
    def moved(case):
        kept = {name: value for name, value in case.settings.items() if name.startswith(FILE_ONLY)}
        return with_flags(
            replace(case, settings=kept), {name: value for name, value in case.settings.items() if name not in kept}
        )

    check(map(moved, distinct(EXAMPLES.values())), with_notes=False)


def test_a_key_wins_over_its_system_property():
    check(
        (with_flags(case, dict.fromkeys(case.settings, "4321")) for case in distinct(EXAMPLES.values())),
        with_notes=False,
    )


def test_a_flag_for_a_key_of_the_file_only_gets_a_note():
    settings = {name: case.settings[name] for name, case in EXAMPLES.items() if name.startswith(FILE_ONLY)}
    check([with_flags(PLAIN, settings)(notes=[f"{name} (in the JVM): zoo.cfg" for name in settings])])


def test_every_setting_that_znoded_reads_has_a_row():
    def unnumbered(names):
        return {re.sub(r"\.[0-9]+$", ".N", name) for name in names}

    read, tried = set(), {name for case in CASES for name in case.settings}
    for case in distinct(EXAMPLES.values()):
        with case.written():
            read |= zoo_cfg.read(PATH, {}, {}).handled
    assert unnumbered(read) - unnumbered(tried) == set()
    patterns = *keys.NO_EFFECT, *(each.pattern for each in keys.UNSUPPORTED)
    assert [each for each in patterns if not any(re.fullmatch(each, name) for name in tried)] == []


def test_the_conversion_to_toml_keeps_every_setting():
    for case in distinct(EXAMPLES.values()):
        with case.written():
            config, _ = load_zoo_cfg(PATH, **case.options)
            assert parse(tomllib.loads(to_toml(config))) == config
