"""Brings the directory of `znoded init` in line with its description: keys, bundles and the program's source."""

from __future__ import annotations

import errno
import hashlib
import io
import os
import shlex
import tarfile
import tomllib
from collections.abc import Collection, Iterable, Mapping
from datetime import UTC, datetime
from pathlib import Path

import click

from znoded.cli.output import printable, warn
from znoded.cli.server import bundles
from znoded.cli.server.adoption import adopted
from znoded.cli.server.bundles import CONFIG_FILE, INSTALLER, PROMETHEUS
from znoded.cli.server.cluster_file import CLUSTER_FILE, Cluster, Server, parse_cluster
from znoded.cli.server.generated_files import GeneratedFiles, checksum
from znoded.cli.server.pki import ANY_PROXY, CA, METRICS_CA, Pki, write_file
from znoded.config import ConfigError, parse
from znoded.input_files import read_tables
from znoded.net.tls.revocation import LIST_FILE

PROGRAM, HISTORY, DEPLOYED = "znoded.tar", "history", "deployed"
#: What pip needs of a checkout, which may also hold data and keys.
_SOURCES = ("LICENSE", "README.md", "constraints.txt", "pyproject.toml", "setup.cfg", "conf/*.*", "conf/cell/*.toml")
_PACKAGES = ("twisted/plugins/*.py", "znoded/**/*.py", "znoded/py.typed", "znoded/api/*.json", "znoded/**/files/*")


def read_cluster(directory: Path, text: str = "") -> Cluster:
    """Read `cluster.toml`, or `text` in its place. Files that its settings name may exist only on the servers."""
    path = directory / CLUSTER_FILE
    try:
        cluster = parse_cluster(tomllib.loads(text) if text else read_tables(str(path)))
        for name, server in cluster.servers.items():
            try:
                parse(bundles.nested(bundles.keys_of(cluster, server)), source=str(directory / name / CONFIG_FILE))
            except ConfigError as error:
                if problems := [str(each) for each in error.problems if os.strerror(errno.ENOENT) not in each.message]:
                    raise ValueError(f"the settings of {name}: {'; '.join(problems)}") from error
    except (ValueError, click.UsageError) as error:
        advice = "; write its keys below [settings], as admin.KEY = VALUE" if "'admin') twice" in str(error) else ""
        raise click.ClickException(printable(f"{path}: {error}{advice}")) from error
    return cluster


def update(directory: Path, days: int, program: bytes | None, is_dry_run: bool) -> None:
    """Generate all files from `cluster.toml`, and say what changes."""
    pki, files = Pki(directory), GeneratedFiles(directory)
    if not pki.has_bundles:
        raise click.ClickException(f"{directory} is not a directory of `znoded init`; make one with --hosts")
    if not (directory / CLUSTER_FILE).exists():
        configs = [f"{each.name}/{CONFIG_FILE}" for each in pki.bundles]
        files.changes = {f"{name}.adopted": files.text(name) for name in configs}
        files.changes |= {DEPLOYED: "\n", CLUSTER_FILE: adopted(pki)}
    cluster = read_cluster(directory, files.changes.get(CLUSTER_FILE, ""))
    wanted = wanted_certificates(pki, cluster.servers.values(), [*cluster.operators, *cluster.clients])
    holders = pki.holders()
    own = [name for name in wanted if name in holders or not pki.has(name)]  # the others are of the operator's own CA
    new = {name: wanted[name] for name in own if pki.needs_key(name) or wanted[name] != pki.hosts_of(name)}
    hosts = [*wanted.values(), *map(pki.hosts_of, holders)]
    for name, text in generate(directory, cluster).items():
        listed = [each for each in hosts if name.startswith(f"{PROMETHEUS}/") or ANY_PROXY not in each]
        files.update(name, text, {host for each in listed for host in each})
    report = [f"{pki.path(name).name}: a new certificate" for name in new]
    if program and program != _stored_program(directory):
        report.append(f"{PROGRAM}: another program, which the next roll-out installs")
    if is_dry_run:
        for name, text in files.changes.items():
            if difference := files.difference(name, text):
                is_shown = name == CLUSTER_FILE or (directory / name).exists()
                report.append(difference.rstrip() if is_shown else f"{name}: a new file")
    else:
        make_keys(directory, new, days)
        report += [f"wrote {name}" for name in write(directory, cluster, cluster.servers, files, program)]
    click.echo("\n".join(report) or f"{directory} is up to date")
    if expired := [name for name in wanted if pki.has(name) and pki.expiry(name) < datetime.now(UTC)]:
        warn(f"warning: the certificates of {', '.join(expired)} have expired; renew them with `znoded certs --renew`")
    if unlisted := [name for name in pki.holders() if name not in wanted and not pki.needs_key(name)]:
        command = shlex.join(["znoded", "certs", str(directory), "--revoke", ",".join(unlisted)])
        warn(f"warning: keys that {CLUSTER_FILE} does not list are valid. Once they are out of use, run: {command}")


def generate(directory: Path, cluster: Cluster) -> dict[str, str]:
    """The generated files. A deleted server counts as removed until the playbook has taken its installer away."""
    silent = [n for n, each in cluster.entries.items() if not each.get("client") and each.get("role") != "learner"]
    if silent and any(each.get("client") for each in cluster.entries.values()):
        warn(f"warning: Curator would not use member {silent[0]}: give every member a `client` address, or none")
    pki = Pki(directory)
    installable = [each.name for each in pki.bundles if (each / HISTORY).exists() and (each / INSTALLER).exists()]
    removed = {name: pki.hosts_of(name)[0] for name in installable if name not in cluster.servers and pki.has(name)}
    cas = {name: pki.path(name).read_text() for name in (CA, METRICS_CA)}
    return bundles.generate(cluster, removed, cas, bundles.packaged)


def wanted_certificates(pki: Pki, servers: Iterable[Server], clients: Collection[str]) -> dict[str, list[str]]:
    """The hosts of each certificate that is needed. The further names of an old server need not be given again."""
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
    """Make the keys and certificates that are missing, revoked, or for other hosts."""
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
    pki.copy_list()


def write(
    directory: Path, cluster: Cluster, names: Iterable[str], files: GeneratedFiles, program: bytes | None
) -> list[str]:
    """Write the program and the files, and add a line to the history of each of these bundles that has changed.

    install.sh reads those lines: a number, a checksum, and the members as NUMBER=PEER/ROLE/CLIENT.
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
            files.changes[f"{name}/{DEPLOYED}"] = "\n"
        content = "".join(files.text(f"{name}/{each}") for each in (CONFIG_FILE, f"{name}.crt", f"{CA}.crt"))
        line, history = f"{checksum(source + revoked + content)[:16]} {members}\n", files.text(f"{name}/{HISTORY}")
        if not history.endswith(line):
            files.changes[f"{name}/{HISTORY}"] = f"{history}{len(history.splitlines()) + 1} {line}"
    return files.write()


def _stored_program(directory: Path) -> bytes:
    return (directory / PROGRAM).read_bytes() if (directory / PROGRAM).exists() else b""


def packed_source(checkout: Path) -> bytes:
    """An archive of a checkout or an unpacked sdist. The same source gives the same bytes, and so no restart."""
    if not all((checkout / name).exists() for name in ("znoded/__init__.py", "setup.cfg", "constraints.txt")):
        raise click.BadParameter(f"{checkout} is not a checkout of znoded 0.6 or later", param_hint="--program")
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for path in sorted(
            each for pattern in _SOURCES + _PACKAGES for each in checkout.glob(pattern) if each.is_file()
        ):
            header, content = tarfile.TarInfo(path.relative_to(checkout).as_posix()), path.read_bytes()
            header.size = len(content)
            archive.addfile(header, io.BytesIO(content))
    return packed.getvalue()
