"""Every key of znoded's own configuration: its default, and the values that it takes and refuses."""

import json
import os
import re
from dataclasses import MISSING, fields
from pathlib import Path

import pytest

from tests.config.files import SUPER_DIGEST
from tests.config.messages import mentions, problems_of
from tests.support.server_process import ROOT
from znoded.config import Config, parse
from znoded.config.cell_tables import FollowedCell, RouteConfig
from znoded.config.schema import MemberConfig

pytestmark = pytest.mark.usefixtures("workdir")
REPEATED = {"cluster.members": MemberConfig, "proxy.cells": FollowedCell, "proxy.routes": RouteConfig}


def declared(kind, at=""):
    """Yield each key with its field. `tls` stands for every TLS table, and N for each of repeated tables."""
    for field in fields(kind):
        name = at + field.name
        if name in REPEATED:
            yield from declared(REPEATED[name], f"{name}.N.")
        elif "kind" in field.metadata:
            yield from declared(field.metadata["kind"], "tls." if field.name == "tls" else f"{name}.")
        else:
            yield name, field


KEYS = list(dict.fromkeys(declared(Config)))
MANUAL = "".join((ROOT / f"docs/reference/{page}.md").read_text() for page in ("configuration", "limits"))
#: The column "default (range)" of each key.
COLUMN = dict(re.findall(r"^\| `([\w.]+)` \| ([^|]*?) ?\|", MANUAL, re.MULTILINE))
USUAL_RANGE = re.search(r"Ranges are (.+) unless given", MANUAL)[1]
RANGES = {
    name: (int(found[1]), int(found[2]), bool(found[3]))
    for name, text in (COLUMN | {"proxy.routes.N.port": "1 to 65535"}).items()
    if text not in ("true", "false")
    if (found := re.search(r"(\d+) to (\d+)(, or 0)?", f"{text} {USUAL_RANGE if name.startswith('limits.') else ''}"))
}


def each_of(names, value):
    return dict.fromkeys(names.split(), value)


#: The defaults that the manual gives in words, or in other tables.
DEFAULTS = {
    "data_dir": Path("znoded-data"),
    "words.allow": ("ruok", "srvr", "stat", "mntr", "conf", "envi", "isro", "cons", "wchs", "dirs"),
    "auth.sasl_users": {},
    "auth.kerberos.auth_to_local": "DEFAULT",
    "tls.protocols": ("TLSv1.2", "TLSv1.3"),
    "tls.verify_incoming_hosts": True,
    **each_of("tls.certificate tls.ca tls.listen auth.kerberos.keytab proxy.cells.N.upstream", MISSING),
    **each_of("tls.crl_distribution_points tls.port_unification tls.dial_plain", False),
    **each_of("auth.kerberos.remove_host auth.kerberos.remove_realm", False),
    **each_of("limits.keyspace_bytes limits.memory_bytes", None),
}


def values(taken, refused, converted=None):
    """Return pairs of a value and its result, and the values that are refused."""
    return [*zip(taken, taken, strict=True), *(converted or {}).items()], [*refused, 1]


def paths(taken, refused):
    return values([], [*refused, "", "a\0b"], {each: Path(each) for each in taken})


def lists(kind):
    given, results = zip(*kind[0], strict=True)
    return [([], ()), (list(given), results)], [given[0], *([given[0], each] for each in kind[1])]


_BAD_ENDPOINTS = ["2181", "tcp:65536", "tcp6:65536", "a.b:65536", "tcp:1:colour=blue", "systemd:7"]
_SHORT_ENDPOINTS = {":7": "tcp:7", "a.b:7": "tcp:7:interface=a.b", "[::1]:7": r"tcp6:7:interface=\:\:1"}
ENDPOINT = values(["tcp:0", "tcp6:65535", "unix:/a"], [*_BAD_ENDPOINTS, ""], _SHORT_ENDPOINTS)
ADDRESS = values(["a.b:1", "[::1]:65535"], ["", "a", "a:0", "a:65536", ":7", "::1:7", "a:7:8"])
TEXT = values(["Any text"], [""])
DIGEST = values(
    [SUPER_DIGEST], [SUPER_DIGEST[5:], f"{SUPER_DIGEST}!", "a:c2VjcmV0", f"a:{'A' * 28}", "a:secret", "a:é"]
)
#: All keys but numbers and switches.
VALUES = {
    **each_of("data_dir log.dir audit.file cluster.dynamic_file migrate.zoo_cfg", paths(["new/a", "/b"], [])),
    **each_of(
        "tls.certificate tls.ca tls.client_ca",
        paths(["ca.pem", "store.jks", "store.p12"], ["gone", "key.pem", "secret"]),
    ),
    "tls.private_key": paths(["key.pem", "encrypted.pem"], ["gone", "ca.pem", "store.p12"]),
    **each_of(
        "tls.password_file tls.ca_password_file tls.crl auth.kerberos.keytab auth.kerberos.krb5_conf",
        paths(["zk.keytab"], ["gone", "."]),
    ),
    **each_of(
        "cluster.secret_file proxy.secret_file proxy.cells.N.secret_file", paths(["secret"], ["gone", "zk.keytab"])
    ),
    "audit.when_slow": values(["wait", "queue", "drop"], ["", "block"]),
    "backup.destination": values(["s3://a.b", "s3://a/b/c"], ["", "s3://", "gs://a"], {"a": Path("a")}),
    "backup.s3_endpoint": values(["http://a", "https://a:9000/"], ["a", "ftp://a", "https://a/b"]),
    "backup.age_recipients": lists(values([f"age1{'q' * 58}"], [f"age1{'q' * 57}", f"age1{'q' * 59}"])),
    "client.listen": lists(ENDPOINT),
    "tls.listen": lists((ENDPOINT[0], [*ENDPOINT[1], "stdio"])),
    **each_of(
        "admin.listen metrics.listen api.listen cluster.listen proxy.listen proxy.cells.N.listen",
        values(["tcp:7"], _BAD_ENDPOINTS, {"": None, **_SHORT_ENDPOINTS}),
    ),
    "cluster.members.N.peer": ADDRESS,
    "cluster.members.N.client": values(["", "a:7"], ["a"]),
    **each_of("proxy.upstream proxy.cells.N.upstream migrate.client_addresses", lists(ADDRESS)),
    **each_of(
        "admin.hosts api.hosts proxy.hosts",
        lists(values(["a" * 255], ["", "a:7", "*", "a" * 256], {"Zk-1.B_c": "zk-1.b_c"})),
    ),
    **each_of(
        "client.proxy_protocol_from api.proxy_protocol_from",
        lists(
            values(
                [],
                ["a", "10.0.0.0/33"],
                {" 10.0.0.7": "10.0.0.7/32", "10.0.0.7/24": "10.0.0.0/24", "[fd00::]/64": "fd00::/64"},
            )
        ),
    ),
    **each_of(
        "cluster.members.N.zone proxy.zone", values(["", "EU-west_1.a", "a" * 63], ["a" * 64, "a b", "a\n", "ü"])
    ),
    **each_of("tls.password tls.ca_password proxy.name proxy.default_cell proxy.routes.N.cell backup.s3_region", TEXT),
    **each_of("auth.kerberos.principal auth.kerberos.default_realm auth.kerberos.auth_to_local", TEXT),
    "auth.ensemble_names": lists(TEXT),
    "auth.super_digest": DIGEST,
    "admin.digest_users": lists(DIGEST),
    "auth.sasl_users": values([{}, {"a": "b", "c": "d"}], [["a"], {"a": ""}]),
    "auth.require": lists(values(["sasl", "x509", "digest", "ip"], ["world", "token", "super"])),
    "auth.superusers": lists(values(["sasl:a", "x509:CN=a"], ["a", "sasl:", "digest:a:b", "ip:10.0.0.1"])),
    "admin.require": lists(values(["digest", "sasl", "kerberos", "x509", "token"], ["ip"])),
    "cluster.secret": values(["é" * 8, "a" * 4096], ["a" * 15, "a" * 4097]),
    "cluster.members.N.role": values(["voter", "learner"], ["observer"]),
    "client.reads": values(["linearizable", "serializable"], ["Serializable"]),
    "logging.format": values(["text", "json"], ["xml"]),
    "logging.level": values(["debug", "info", "warn"], ["trace"], {"Warning": "warn", "ERROR": "error"}),
    "words.allow": lists(
        values(
            ["*", *DEFAULTS["words.allow"], "crst", "dump", "gtmk", "hash", "srst", "stmk", "wchc", "wchp"], ["reqs"]
        )
    ),
    "tls.client_auth": values(["need", "want", "none"], [""]),
    "tls.protocols": lists(values(["TLSv1.3", "TLSv1.2"], ["TLSv1.1"])),
    "tls.cipher_suites": lists(
        values(
            ["TLS_AES_256_GCM_SHA384", "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA384", "TLS_RSA_WITH_AES_128_CBC_SHA"],
            ["TLS_RSA_WITH_NULL_SHA", "TLS_AES_256_GCM_SHA3840"],
        )
    ),
    "proxy.routes.N.server_name": values(["a-1.b.", "{tenant}.b"], ["", "*.b", "a:7", "{tenant}.{tenant}"]),
    "proxy.routes.N.certificate": values([r"CN=a\,b", "O=a,OU={tenant}"], ["a", "CN=", "O={tenant},OU={tenant}"]),
    "proxy.routes.N.tenant": values(["billing"], ["", "/a", ".", "..", "zookeeper", "{tenant}", "a\n"]),
}


def absolute(value):
    return os.path.abspath(value) if isinstance(value, Path) else value


def read(name, field, value):
    problems = []
    return field.metadata["read"](value, name, problems), problems


def documented_default(name):
    if name in DEFAULTS:
        return absolute(DEFAULTS[name])
    if name not in COLUMN and name.startswith(("tls.", "auth.kerberos.", "proxy.cells.", "proxy.routes.")):
        return None
    text, words = COLUMN[name].partition(" (")[0].strip("`"), {"": MISSING, "absent": None, "empty": ()}
    value = words[text] if text in words else json.loads(text)
    return tuple(value) if isinstance(value, list) else value


def test_each_key_has_the_default_of_the_manual():
    for name, field in KEYS:
        default = field.default if field.default_factory is MISSING else field.default_factory()
        assert default == documented_default(name), name


def expected_values(name, field):
    if field.type.startswith("bool"):
        return values([True, False], ["true", 0])
    if name not in RANGES:
        return VALUES[name]
    low, high, has_zero = RANGES[name]
    taken = {low, high, *[0] * has_zero}
    return [(each, each) for each in taken], [*{-1, 0, low - 1, high + 1} - taken, True, float(high), str(high)]


def test_each_key_takes_its_values_and_refuses_others():
    assert VALUES.keys() <= dict(KEYS).keys()
    for name, field in KEYS:
        taken, refused = expected_values(name, field)
        for value, result in taken:
            assert read(name, field, value) == (absolute(result), []), name
        for value in refused:
            found = [
                (each.key.removesuffix("[1]").removesuffix(".a"), each.is_missing_file)
                for each in read(name, field, value)[1]
            ]
            assert found == [(name, value == "gone")], value


def test_the_refusal_of_a_number_names_it_and_the_range():
    for name, field in KEYS:
        if name in RANGES:
            low, high, has_zero = RANGES[name]
            (problem,) = read(name, field, high + 7)[1]
            assert re.findall(r"\d+", problem.message) == [str(each) for each in (high + 7, low, high, *[0] * has_zero)]


def test_the_refusal_of_another_value_names_it_and_what_would_be_right():
    for name, value, named in [
        ("client.reads", "früh", '"früh" linearizable serializable'),
        ("auth.require", "x509", '"x509" ["sasl"]'),
        ("client.proxy_protocol_from", ["lb"], '"lb" 10.0.0.0/24'),
        ("api.listen", "tcp:70000", "70000 HOST:PORT 65535"),
        ("api.listen", "tcp:1:colour=blue", "blue HOST:PORT colour"),
        ("tls.private_key", "ca.pem", "ca.pem PEM PRIVATE KEY"),
        ("tls.certificate", "key.pem", "key.pem PEM CERTIFICATE PKCS12 JKS"),
        ("tls.certificate", "gone", f"PKCS12 {os.path.abspath('gone')}"),
        ("tls.crl", "gone", os.path.abspath("gone")),
        ("auth.super_digest", "a:b", "SHA-1"),
        ("proxy.routes.N.server_name", "a:7", "a:7 {tenant}"),
        ("proxy.routes.N.tenant", "/a", "/a billing"),
    ]:
        assert mentions(read(name, dict(KEYS)[name], value)[1][0].message, named), name
    assert len(str(problems_of({"tick_ms": "a" * 1000})[0])) < 200


def test_no_secret_is_shown():
    secret = "hunter2" * 3
    texts = "cluster.secret auth.sasl_users.a api.tls.password api.tls.ca_password"
    tls, digest = {"api.tls.certificate": "own.pem"}, SUPER_DIGEST.replace("super", secret)
    digests = {"auth.super_digest": digest, "admin.digest_users": [digest], "admin.require": ["digest"]}
    assert secret not in repr(parse({}, tls | digests | each_of(texts, secret)))
    wrong = each_of(f"{texts} auth.super_digest admin.digest_users backup.age_recipients", [secret])
    found = problems_of(tls | wrong | {"backup.destination": "a"})
    assert (len(found), secret in str(found)) == (len(wrong), False)
