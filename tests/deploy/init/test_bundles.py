"""What each key of `cluster.toml` becomes in the generated files, alone and beside what overrides it."""

import re
import tomllib
from dataclasses import fields
from importlib import metadata
from itertools import combinations

import click
import pytest
import yaml

from tests.support.server_process import ROOT
from znoded.config.schema import MemberConfig
from znoded.deploy.init import bundles
from znoded.deploy.init.cluster_file import Cluster, parse_cluster

LEARNER = {"peer": "inner:2999", "client": "front:2281", "role": "learner", "zone": "y", "priority": 70}
DESCRIPTION = {
    "operators": ["ops", "boss"],
    "clients": ["app"],
    "members": {"5": {"host": "fd00::5", **LEARNER}, "3": {"host": "a+10.0.0.3+alias"}},
    "proxies": {"3": {"host": "p", "zone": "z"}},
    "settings": {},
}
SUPERUSERS = ["x509:CN=boss", "x509:CN=ops"]


def dotted(table):
    return {".".join(path): value for path, value in bundles.flat(table).items()}


def of_every_server(name, hosts):
    files = {"certificate": f"{name}.crt", "private_key": f"{name}.key"}
    tls = files | {"client_ca": "ca.crt"}
    return dotted(
        {
            "paths_relative_to_file": True,
            "cluster": {"tls": files | {"ca": "ca.crt"}},
            "client": {"listen": [], "tls": tls | {"listen": [":2281"]}},
            "api": {"listen": ":2380", "hosts": hosts, "tls": tls},
            "admin": {"listen": ":8080", "tls": tls},
            "metrics": {"listen": ":7000", "tls": files | {"client_ca": "metrics-clients.crt"}},
        }
    )


OF_MEMBERS = dotted(
    {
        "data_dir": "data",
        "backup": {"destination": "backups"},
        "auth": {"require": ["x509"], "superusers": SUPERUSERS},
        "proxy": {"hosts": ["proxy.znoded.invalid"]},
        "cluster": {"members": {"3": {"peer": "a:2888"}, "5": LEARNER}},
    }
)
KEYS = {
    "member-3": of_every_server("member-3", ["a", "alias"]) | OF_MEMBERS | {"member": 3, "cluster.listen": ":2888"},
    "member-5": of_every_server("member-5", []) | OF_MEMBERS | {"member": 5, "cluster.listen": ":2999"},
    "proxy-3": of_every_server("proxy-3", ["p"])
    | {"proxy.name": "p:2281", "proxy.zone": "z", "proxy.upstream": ["a:2888", "inner:2999"]},
}
MEMBERS = "member-3", "member-5"
#: From the widest to the narrowest, with the servers of each.
SCOPES = {"": KEYS, "members.": MEMBERS, "proxies.": ["proxy-3"], "member-3.": ["member-3"], "proxy-3.": ["proxy-3"]}


def described(settings="", **keys):
    return parse_cluster(DESCRIPTION | {"settings": tomllib.loads(settings)} | keys)


def template(name):
    return "# For a checkout.\n\n[Unit]\n\nznoded serve -c" if name == "znoded.service" else f"{name} @NAME@"


def generated(settings="", **keys):
    return bundles.generate(
        described(settings, **keys), {"member-4": "old"}, {"ca": "CA\n", "metrics-ca": "METRICS\n"}, template
    )


def expected(name, changes):
    """None removes a key."""
    return {key: value for key, value in (KEYS[name] | changes).items() if value is not None}


def check(settings, changes):
    cluster = described(settings)
    found = {name: dotted(bundles.nested(bundles.keys_of(cluster, each))) for name, each in cluster.servers.items()}
    assert found == {name: expected(name, changes.get(name, {})) for name in KEYS}, settings


def test_the_description_of_these_tests_has_every_key():
    assert DESCRIPTION.keys() == {each.name for each in fields(Cluster)}
    assert LEARNER.keys() == {each.name for each in fields(MemberConfig)}


def test_a_setting_reaches_the_servers_of_its_table_and_the_narrower_table_wins():
    ports = {scope: f":{port}" for port, scope in enumerate(SCOPES, 71)}
    for scopes in *combinations(SCOPES, 1), *combinations(SCOPES, 2):
        settings = "\n".join(f'{scope}api.listen = "{ports[scope]}"' for scope in reversed(scopes))
        check(settings, {name: {"api.listen": ports[scope]} for scope in scopes for name in SCOPES[scope]})


def test_a_proxy_gets_what_it_inherits_or_ignores_only_from_its_own_tables():
    own = {"logging.slow_fsync_ms": 71, "limits.connections": 72}
    keys = own | {
        "cluster.election_ms": 730,
        "limits.frame_bytes": 7400,
        "backup.keep": 75,
        "log.segment_bytes": 76_000,
    }
    check("\n".join(f"{key} = {value}" for key, value in keys.items()), dict.fromkeys(MEMBERS, keys) | {"proxy-3": own})
    for scope in "proxies", "proxy-3":
        check(f"{scope}.tick_ms = 77", {"proxy-3": {"tick_ms": 77}})


def test_superusers_add_up_and_other_lists_are_replaced():
    check(
        'auth.superusers = ["sasl:a", "x509:CN=ops"]\nmember-5.auth = {superusers = ["sasl:b"], require = ["sasl"]}\n'
        'proxies.auth.superusers = ["sasl:c"]',
        {
            "member-3": {"auth.superusers": [*SUPERUSERS, "sasl:a"]},
            "member-5": {"auth.superusers": [*SUPERUSERS, "sasl:a", "sasl:b"], "auth.require": ["sasl"]},
            "proxy-3": {"auth.superusers": ["sasl:c"]},
        },
    )


def test_unset_removes_what_is_generated_or_comes_from_a_wider_table():
    for scope, names in SCOPES.items():
        check(f'{scope}unset = ["api.hosts"]', {name: {"api.hosts": None} for name in names})
    check(
        'unset = ["backup"]\nmember-5.backup.destination = "b"',
        {"member-3": {"backup.destination": None}, "member-5": {"backup.destination": "b"}},
    )
    check(
        'limits = {outstanding = 7, outstanding_bytes = 8}\nmembers.unset = ["limits"]\n'
        'proxy-3.unset = ["limits.outstanding"]',
        {"proxy-3": {"limits.outstanding_bytes": 8}},
    )
    check(
        'member-3 = {unset = ["auth"], auth.require = []}', {"member-3": {"auth.superusers": None, "auth.require": []}}
    )


def test_the_text_of_a_configuration_has_the_settings_and_keeps_its_comments():
    cluster = described('unset = ["auth", "api.hosts"]\ntick_ms = 7\nlogging.level = "warn"\nbackup.destination = "b"')
    text = bundles.configuration(cluster, cluster.servers["member-3"])
    gone = dict.fromkeys(("auth.require", "auth.superusers", "api.hosts"))
    assert dotted(tomllib.loads(text)) == expected(
        "member-3", gone | {"tick_ms": 7, "logging.level": "warn", "backup.destination": "b"}
    )
    assert "[backup]\n#" in text


def test_the_servers_of_a_trial_listen_at_their_own_addresses():
    cluster = described(members={"2": {"host": "127.0.0.2+alias"}}, proxies={})
    keys = bundles.keys_of(cluster, cluster.servers["member-2"])
    assert {path[0]: value for path, value in keys.items() if path[-1] == "listen" and value} == {
        "cluster": "127.0.0.2:2888",
        "client": ["127.0.0.2:2281"],
        "api": "127.0.0.2:2380",
        "admin": "127.0.0.2:8080",
        "metrics": "127.0.0.2:7000",
    }


def test_all_the_generated_files():
    files = generated()
    assert list(files)[-2:] == ["ops.toml", "boss.toml"]
    for name in "ops", "boss", "app":
        profile = {
            "hosts": "a:2281,[fd00::5]:2281",
            "api": "a:2380,[fd00::5]:2380",
            "tls_ca": "ca.crt",
            "tls_cert": f"{name}.crt",
            "tls_key": f"{name}.key",
        }
        assert tomllib.loads(files.pop(f"{name}.toml")) == profile
    for name, keys in KEYS.items():
        assert dotted(tomllib.loads(files.pop(f"{name}/znoded.toml"))) == keys
        assert files.pop(f"{name}/znoded.service") == f"[Unit]\n\nznoded {'serve' if name in MEMBERS else 'proxy'} -c"
        assert files.pop(f"{name}/install.sh") == f"install-bundle.sh {name}"
        assert (files.pop(f"{name}/ca.crt"), files.pop(f"{name}/metrics-clients.crt")) == ("CA\n", "CA\nMETRICS\n")
    members = {
        "member-3": {"ansible_host": "a", "address": "a:2281", "peer": "a:2888", "role": "voter", "client": ""},
        "member-5": {
            "ansible_host": "fd00::5",
            "address": "[fd00::5]:2281",
            "peer": "inner:2999",
            "role": "learner",
            "client": "front:2281",
        },
    }
    assert yaml.safe_load(files.pop("inventory.yml")) == {
        "all": {"vars": {"profile": "ops.toml"}},
        "members": {"hosts": members},
        "proxies": {"hosts": {"proxy-3": {"ansible_host": "p", "address": "p:2281"}}},
        "removed": {"hosts": {"member-4": {"ansible_host": "old"}}},
    }
    job = {
        "job_name": "znoded",
        "scrape_interval": "15s",
        "scheme": "https",
        "tls_config": {"ca_file": "ca.crt", "cert_file": "prometheus.crt", "key_file": "prometheus.key"},
        "static_configs": [
            {"targets": ["a:7000", "[fd00::5]:7000"]},
            {"targets": ["p:7000"], "labels": {"role": "proxy"}},
        ],
    }
    assert yaml.safe_load(files.pop("prometheus/prometheus.yml")) == {
        "rule_files": ["prometheus-alerts.yml"],
        "scrape_configs": [job],
    }
    assert files == {
        "prometheus/ca.crt": "CA\n",
        **{f"prometheus/{name}": template(name) for name in ("prometheus-alerts.yml", "grafana-dashboard.json")},
        **{name: template(name) for name in ("ansible.cfg", "deploy.yml", "deploy-plan.yml", "deploy-step.yml")},
    }


def test_lists_of_servers_have_the_first_port_of_each_that_has_one():
    files = generated(
        'client.tls.listen = ["unix:a", "10.0.0.3:71", ":72"]\nmember-5.unset = ["client.tls"]\n'
        'members.metrics.listen = "tcp:73"\nmember-3.metrics.listen = ""'
    )
    assert tomllib.loads(files["ops.toml"])["hosts"] == "a:71"
    assert re.findall(r'"address": ([^,}]*)', files["inventory.yml"]) == ['"a:71"', "null", '"p:71"']
    assert re.findall("targets: (.*)", files["prometheus/prometheus.yml"]) == ['["[fd00::5]:73"]', '["p:7000"]']


def test_the_installer_carries_its_modules():
    text = bundles.installer("member-3", lambda _: "@MODULES@")
    modules = {name: source for name, _, source in re.findall(r"(?s)cat >\"\$code/(.*?)\" <<'(\w+)'\n(.*?)\2\n", text)}
    modules["znoded/deploy/installer/__main__.py"] = modules.pop("__main__.py")
    assert modules == {name: (ROOT / name).read_text() for name in modules}
    assert {f"{name.replace('.', '/')}.py" for name in re.findall(r"(?m)^from (znoded\S+) import", text)} <= {
        *modules,
        "znoded/deploy/installer.py",
    }


def test_an_installed_package_has_the_templates_among_its_files(quick_path, monkeypatch):
    (quick_path / "share/conf").mkdir(parents=True)
    (quick_path / "share/conf/unit").write_text("text")
    paths = [metadata.PackagePath(each) for each in ("other/unit", "share/conf/unit")]
    paths[1].dist = metadata.Distribution.at(quick_path / "znoded.dist-info")
    monkeypatch.setattr(metadata, "files", {"znoded": paths}.get)
    assert bundles.read_template("unit") == "text"
    with pytest.raises(click.ClickException, match="conf/gone"):
        bundles.read_template("gone")
