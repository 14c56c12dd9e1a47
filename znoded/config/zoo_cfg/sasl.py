"""Finds and reads ZooKeeper's JAAS file, and translates its SASL users."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from urllib.parse import unquote, urlsplit

from znoded.common.input_files import read_text
from znoded.config.zoo_cfg import jaas, kerberos
from znoded.config.zoo_cfg.sources import JAAS_FILE, collect, reason
from znoded.config.zoo_cfg.translation import Translation


def put_users(result: Translation) -> None:
    """Translate the DIGEST-MD5 users and the Kerberos login in the JAAS file's server section."""
    if (read := read_sections(result)) is None:
        if JAAS_FILE not in result.settings and any(
            result.settings[key].value.endswith(".SASLAuthenticationProvider") for key in result.settings
        ):
            result.note(JAAS_FILE, "is not set, so no SASL user can log in; name the JAAS file here or in java.env")
        return
    path, sections = read
    section = result.text("sasl.serverconfig") or "Server"
    modules = sections.get(section, [])
    krb5 = next((module for module in modules if "Krb5" in module.class_name), None)
    if krb5:
        kerberos.put_table(result, krb5, f"section {section} of {path}")
        modules = [module for module in modules if "Krb5" not in module.class_name]
    if users := _users(modules, result):
        result.put("auth.sasl_users", users, JAAS_FILE)
    elif not krb5:
        result.note(JAAS_FILE, f"{path} has no user_NAME options in a section {section}, so no SASL user can log in")


def jaas_file(zoo_cfg: str, environment: Mapping[str, str]) -> str | None:
    """Return the absolute path of the JAAS file that a valid zoo.cfg or its JVM flags name, if any."""
    result = Translation(zoo_cfg, {})
    collect(result, environment)
    named = result.text(JAAS_FILE)
    return named and os.path.abspath(jaas_path(named, result))


def read_sections(result: Translation) -> tuple[str, dict[str, list[jaas.LoginModule]]] | None:
    """Return the JAAS file's path and sections. Return None if none is configured, or after reporting an error."""
    if (named := result.text(JAAS_FILE)) is None:
        return None
    path = jaas_path(named, result)
    try:
        return path, jaas.parse(read_text(path))
    except (OSError, ValueError) as error:
        result.refuse(JAAS_FILE, f"{path} cannot be read: {reason(error)}", error)
        return None


def jaas_path(named: str, result: Translation) -> str:
    """Resolve the JAAS flag's value to a path. Java accepts a path or a file URL, after an optional `=`."""
    path = named.removeprefix("=")
    if path.startswith("file:/") and not path.startswith("file://["):
        path = unquote(urlsplit(path).path)
    return result.locate(path)


def refers_to_property(value: str) -> bool:
    """Return whether a JAAS option's value has a `${...}` that Java would replace with a system property."""
    return re.search(r"\$\{(?!\{).*\}", value) is not None


def _users(modules: list[jaas.LoginModule], result: Translation) -> dict[str, str]:
    options = (option for module in modules for option in module.options.items())
    users = {name.removeprefix("user_"): password for name, password in options if name.startswith("user_")}
    for user, password in list(users.items()):
        if refers_to_property(password):
            result.refuse(JAAS_FILE, f"the password of {user} refers to a system property; write the password itself")
        elif not password:
            result.note(JAAS_FILE, f"the user {user} has an empty password and cannot log in")
            del users[user]
    if modules and (password := result.text("SASLAuthenticationProvider.superPassword") or ""):
        users["super"] = password
    if "super" in users:
        result.note(JAAS_FILE, "the SASL user super passes every ACL; in ZooKeeper it passes those of the sasl scheme")
    return users
