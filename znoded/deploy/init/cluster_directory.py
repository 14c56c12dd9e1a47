"""Updates the keys and generated files in a `znoded init` directory to match its `cluster.toml`."""

from __future__ import annotations

import hashlib
import re
import shlex
import tomllib
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

import click

from znoded.cli.output import printable, warn
from znoded.common.addresses import host_of
from znoded.common.input_files import read_tables, read_text
from znoded.config import ConfigError, parse
from znoded.deploy.init import bundles
from znoded.deploy.init.adoption import derive_cluster_file
from znoded.deploy.init.bundles import CONFIG_FILE, INSTALLER, INVENTORY, PROMETHEUS
from znoded.deploy.init.cluster_file import CLUSTER_FILE, Cluster, Server, parse_cluster
from znoded.deploy.init.generated_files import GeneratedFiles, checksum
from znoded.deploy.init.git_repository import IGNORE_FILE, committed_lines, warn_of_exposed_secrets, with_ignore_rules
from znoded.deploy.init.inventory import parse_inventory
from znoded.deploy.init.pki import ANY_PROXY, CA, HOW_TO_GET_KEYS, METRICS_CA, Pki, write_file
from znoded.deploy.installer.configuration import parse_configuration
from znoded.deploy.installer.facts import DEPLOYED, HISTORY
from znoded.deploy.installer.system import read
from znoded.net.tls.revocation import LIST_FILE

PROGRAM = "znoded.tar"
_HISTORY_LINE = re.compile(r"[0-9]+ [0-9a-f]{16} .+")


class Update(NamedTuple):
    """The plan of `init --update`. `wanted` maps each certificate's name to its hosts; `new` is the part to issue."""

    cluster: Cluster
    files: GeneratedFiles
    wanted: dict[str, list[str]]
    new: dict[str, list[str]]


def read_cluster(directory: Path, text: str = "") -> Cluster:
    """Parse and validate `cluster.toml`, or `text` if given. Files named in its settings need not exist locally."""
    path = directory / CLUSTER_FILE
    try:
        cluster = parse_cluster(tomllib.loads(text) if text else read_tables(str(path)))
        for name, server in cluster.servers.items():
            try:
                parse(bundles.nested(bundles.keys_of(cluster, server)), source=str(directory / name / CONFIG_FILE))
            except ConfigError as error:
                if problems := [str(each) for each in error.problems if not each.is_missing_file]:
                    raise ValueError(f"the settings of {name}: {'; '.join(problems)}") from error
    except (ValueError, click.UsageError) as error:
        with suppress(OSError):
            text = text or read_text(str(path))
        advice = "; write its keys below [settings], as admin.KEY = VALUE" if _has_second_admin_table(text) else ""
        raise click.ClickException(printable(f"{path}: {error}{advice}")) from error
    return cluster


def _has_second_admin_table(text: str) -> bool:
    """Return whether `text` is invalid TOML only because a `[....admin]` header defines that table a second time."""
    return not _is_toml(text) and _is_toml(text.replace(".admin]", ".renamed]"))


def _is_toml(text: str) -> bool:
    try:
        tomllib.loads(text)
    except (ValueError, RecursionError):
        return False
    return True


def is_clone(directory: Path) -> bool:
    """Return whether the directory has files of `znoded init` but no CA key, as a fresh git clone does."""
    is_described = re.search(r"^\s*operators\s*=", GeneratedFiles(directory).text(CLUSTER_FILE), re.MULTILINE)
    has_files = bool(is_described) or any(directory.glob(f"member-*/{INSTALLER}"))
    return has_files and not Pki(directory).path(CA, "key").exists()


def warn_if_clone(directory: Path) -> None:
    """Warn that a running cluster would refuse the CA that is about to be created, if the directory may be a clone."""
    if is_clone(directory):
        warn(
            f"warning: {directory} has a cluster's files, and gets a new CA. If that cluster runs, it refuses the new "
            f"certificates. {HOW_TO_GET_KEYS}"
        )


def plan_update(directory: Path) -> Update:
    """Return the changes that would make the directory match its `cluster.toml`. Nothing is written."""
    pki, files = Pki(directory), GeneratedFiles(directory)
    if not (pki.has_bundles and pki.has(CA)) and is_clone(directory):
        raise click.ClickException(
            f"{directory} has a cluster's files without its certificates and keys. {HOW_TO_GET_KEYS}. For a new "
            "cluster, first run `znoded init` without --update"
        )
    if not pki.has_bundles:
        raise click.ClickException(f"{directory} is not a directory of `znoded init`; make one with --hosts")
    if not (directory / CLUSTER_FILE).exists():
        configs = [f"{each.name}/{CONFIG_FILE}" for each in pki.bundles]
        files.changes = {f"{name}.adopted": files.text(name) for name in configs}
        files.changes |= {DEPLOYED: files.text(DEPLOYED) or "\n", CLUSTER_FILE: derive_cluster_file(pki)}
    cluster = read_cluster(directory, files.changes.get(CLUSTER_FILE, ""))
    wanted = wanted_certificates(pki, cluster.servers.values(), [*cluster.operators, *cluster.clients])
    holders = pki.holders()
    own = [name for name in wanted if name in holders or not pki.has(name)]  # skip those from an external CA
    new = {name: wanted[name] for name in own if pki.needs_key(name) or wanted[name] != pki.hosts_of(name)}
    hosts = [*wanted.values(), *map(pki.hosts_of, holders)]
    for name, text in generate(directory, cluster).items():
        listed = [each for each in hosts if name.startswith(f"{PROMETHEUS}/") or ANY_PROXY not in each]
        files.update(name, text, {host for each in listed for host in each})
    files.changes[IGNORE_FILE] = with_ignore_rules(files.text(IGNORE_FILE))
    for name in cluster.servers:
        _restore_history(directory, f"{name}/{HISTORY}", files)
    return Update(cluster, files, wanted, new)


def _restore_history(directory: Path, name: str, files: GeneratedFiles) -> None:
    """Restore from earlier git commits the lines missing in the file that lists a server's past configurations.

    `git revert` removes such lines, and without them the installer would reject the server's files as out of date.
    """
    lines = files.text(name).splitlines()
    if lost := [each for each in committed_lines(directory, name) if _HISTORY_LINE.match(each) and each not in lines]:
        files.changes[name] = "".join(f"{each}\n" for each in lines + lost)


def update(directory: Path, days: int, program: bytes | None, is_dry_run: bool) -> None:
    """Regenerate all files from `cluster.toml`, and print the changes. A dry run only prints."""
    pki, planned = Pki(directory), plan_update(directory)
    cluster, files, _, new = planned
    report = [f"{pki.path(name).name}: a new certificate" for name in new]
    if program and program != _stored_program(directory):
        report.append(f"{PROGRAM}: another program, which the next roll-out installs")
    if is_dry_run:
        for name, text in files.changes.items():
            if difference := files.difference(name, text):
                is_shown = name == CLUSTER_FILE or (directory / name).exists()
                report.append(difference.rstrip() if is_shown else f"{name}: a new file")
    else:
        pki.check_can_sign(new)
        make_keys(directory, new, days)
        report += [f"wrote {name}" for name in write(directory, cluster, cluster.servers, files, program)]
    click.echo("\n".join(report) or f"{directory} is up to date")
    warn_of_keys(directory, planned)


def warn_of_keys(directory: Path, planned: Update) -> None:
    """Warn of private keys that are in git or missing, and of certificates that expired or `cluster.toml` omits."""
    pki, wanted = Pki(directory), planned.wanted
    warn_of_exposed_secrets(directory)
    if missing := [name for name in pki.holders() if name in planned.cluster.servers and not pki.has_key(name)]:
        warn(f"warning: the keys of {', '.join(missing)} are missing or do not fit. {HOW_TO_GET_KEYS}")
    if expired := [name for name in wanted if pki.has(name) and pki.expiry(name) < datetime.now(UTC)]:
        warn(f"warning: the certificates of {', '.join(expired)} have expired; renew them with `znoded certs --renew`")
    if unlisted := [name for name in pki.holders() if name not in wanted and not pki.needs_key(name)]:
        command = shlex.join(["znoded", "certs", str(directory), "--revoke", ",".join(unlisted)])
        warn(f"warning: keys that {CLUSTER_FILE} does not list are valid. Once they are out of use, run: {command}")


def generate(directory: Path, cluster: Cluster) -> dict[str, str]:
    """Render all generated files of the cluster directory, and return their text by path. Nothing is written."""
    unpublished = [n for n, each in cluster.entries.items() if not each.get("client") and each.get("role") != "learner"]
    if unpublished and any(each.get("client") for each in cluster.entries.values()):
        warn(f"warning: Curator would not use member {unpublished[0]}: give every member a `client` address, or none")
    pki = Pki(directory)
    cas = {name: pki.path(name).read_text() for name in (CA, METRICS_CA)}
    return bundles.generate(cluster, deleted_servers(directory, cluster), cas, bundles.read_template)


def deleted_servers(directory: Path, cluster: Cluster) -> dict[str, str]:
    """Return {name: host} for servers that are deleted from `cluster.toml` but not yet uninstalled by a roll-out."""
    pki = Pki(directory)
    installable = [each.name for each in pki.bundles if (each / HISTORY).exists() and (each / INSTALLER).exists()]
    return {name: _last_host(directory, name) for name in installable if name not in cluster.servers and pki.has(name)}


def _last_host(directory: Path, name: str) -> str:
    """Return the host that a server's bundle was last generated for. Its certificate may also have retired names.

    The generated inventory has that host. If that was edited or deleted, the server's own address has it by default.
    """
    inventory = parse_inventory(GeneratedFiles(directory).last_generated(INVENTORY))
    configuration = parse_configuration(read(directory / name / CONFIG_FILE))
    hosts = [*inventory.hosts_of(name), host_of(configuration.peer or configuration.proxy_name)]
    certified = Pki(directory).hosts_of(name)
    return next((each for each in hosts if each in certified), certified[0])


def wanted_certificates(pki: Pki, servers: Iterable[Server], clients: Collection[str]) -> dict[str, list[str]]:
    """Return {name: hosts} for each required certificate. An existing server keeps its additional host names."""
    wanted = {each.bundle: each.names + [ANY_PROXY] * (each.kind == "proxy") for each in servers} | {PROMETHEUS: []}
    for name in filter(pki.has, wanted):
        if set(wanted[name]) <= {ANY_PROXY, *pki.hosts_of(name)}:
            wanted[name] = pki.hosts_of(name)
    if taken := [name for name in clients if name in wanted]:
        raise click.UsageError(f"a client cannot be called {taken[0]}, which is the name of a bundle")
    wanted |= {name: [] for name in clients}
    pki.check_client_names(wanted)
    return wanted


def make_keys(directory: Path, wanted: Mapping[str, list[str]], days: int) -> None:
    """Issue each certificate in `wanted` (name -> hosts) that is missing, revoked, or made out to other hosts."""
    pki = Pki(directory)
    for name, hosts in wanted.items():
        if is_bundle := bool(hosts) or name == PROMETHEUS:
            (directory / name).mkdir(exist_ok=True)
        if pki.needs_key(name):
            pki.add(name, hosts, days, METRICS_CA if name == PROMETHEUS else CA)
        elif hosts != pki.hosts_of(name):
            pki.change_hosts(name, hosts, days)
        if not is_bundle:
            pki.add_pkcs12(name)
    pki.sync_crls()


def write(
    directory: Path, cluster: Cluster, names: Iterable[str], files: GeneratedFiles, program: bytes | None
) -> list[str]:
    """Write the changes collected in `files`, and the znoded archive `program`. Return the changed files' names.

    Each server in `names` whose configuration, certificates or program changed gets a new line in a file that
    install.sh reads: a sequence number, a checksum, and the members as NUMBER=PEER/ROLE/CLIENT.
    """
    if program:
        write_file(directory / PROGRAM, program)
    source = hashlib.sha256(_stored_program(directory)).hexdigest()
    members = ",".join(
        f"{number}={each['peer']}/{each.get('role', 'voter')}/{each.get('client', '')}"
        for number, each in cluster.entries.items()
    )
    revoked = (directory / LIST_FILE).read_bytes().hex() if (directory / LIST_FILE).exists() else ""
    for name in names:
        if (directory / DEPLOYED).exists() or DEPLOYED in files.changes:
            files.changes[f"{name}/{DEPLOYED}"] = files.text(DEPLOYED) or "\n"
        content = "".join(files.text(f"{name}/{each}") for each in (CONFIG_FILE, f"{name}.crt", f"{CA}.crt"))
        line, history = f"{checksum(source + revoked + content)[:16]} {members}\n", files.text(f"{name}/{HISTORY}")
        if not history.endswith(line):
            files.changes[f"{name}/{HISTORY}"] = f"{history}{len(history.splitlines()) + 1} {line}"
    return files.write()


def _stored_program(directory: Path) -> bytes:
    return (directory / PROGRAM).read_bytes() if (directory / PROGRAM).exists() else b""
