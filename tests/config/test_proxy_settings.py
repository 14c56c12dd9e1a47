"""A proxy's configuration: its defaults, what it inherits and ignores, and in what it is laxer than its cluster."""

import json
import re
from dataclasses import fields
from itertools import product

import pytest

from tests.config.files import SUPER_DIGEST, written
from tests.config.messages import match
from tests.support.server_process import ROOT
from znoded.config import Config, ConfigError, parse
from znoded.config.fields import OnProxy, declared_as
from znoded.config.inherited import INHERITED, inherit, overruled, ports_in, settings_of
from znoded.config.laxness import laxer_than
from znoded.config.proxy_file import load_proxy
from znoded.config.reach import OPEN, PortAccess, Reach

pytestmark = pytest.mark.usefixtures("workdir")
UPSTREAM = {"proxy.upstream": ["a:1"]}
DEFAULTS = UPSTREAM | {"limits.connections": 0, "client.drain_ms": "10s", "history.bytes": "64MiB"}
DEFAULTS |= {"history.retention_ms": "1h"}
OTHER_DIGEST = f"other-{SUPER_DIGEST}"
#: Each inherited key, with a value for the cluster and one for the proxy.
VALUES = {
    "tick_ms": (310, 2000),
    "cluster.heartbeat_ms": (32, 33),
    "cluster.election_ms": (730, 740),
    "limits.session_timeout_min_ms": (750, 760),
    "limits.session_timeout_max_ms": (7700, 7800),
    "auth.super_digest": (SUPER_DIGEST, SUPER_DIGEST),
    "auth.skip_acl": (True, False),
    "auth.ensemble_names": (["east"], []),
    "auth.require": (["ip"], ["digest"]),
    "auth.superusers": (["sasl:a", "sasl:b"], ["sasl:b"]),
    "audit.enabled": (True, False),
    "words.allow": (["dump"], ["ruok"]),
    "client.reads": ("serializable", "linearizable"),
    "words.read_only_mode": (True, False),
    "limits.frame_bytes": (2_000_000, 1_999_999),
    "limits.identity_bytes_per_connection": (9000, 8999),
    "limits.sessions": (81, 82),
    "limits.watches_per_session": (83, 84),
    "limits.watch_bytes_per_session": (8500, 8600),
    "limits.multi_read_bytes": (87_000, 88_000),
}
CLUSTER = {key: value for key, (value, _) in VALUES.items()}
SECURED = {"certificate": "own.pem", "client_ca": "ca.pem"}
PLAIN = ["TLS for clients"]


def sent(cluster):
    return json.loads(json.dumps(settings_of(parse({}, cluster))))


def following(settings, own):
    config, own_keys, _ = load_proxy(None, UPSTREAM | own)
    inherited = inherit(config, own_keys, settings, OPEN)
    return Config(**{each.name: getattr(inherited, each.name) for each in fields(Config)})


def laxer(cluster, own):
    settings = sent(cluster)
    return laxer_than(following(settings, own), settings)


def test_options_win_over_the_file_and_the_file_over_a_proxys_defaults():
    assert load_proxy(None, UPSTREAM)[::2] == (parse({}, DEFAULTS), [])
    options = UPSTREAM | {"client.drain_ms": 9}
    with written({"proxy.toml": "limits.connections = 7\nclient.drain_ms = 8\nmember = 3\nlog.dir = 'a'"}):
        config, _, (note,) = load_proxy("proxy.toml", options)
    assert config == parse({}, DEFAULTS | options | {"limits.connections": 7, "member": 3, "log.dir": "a"})
    assert note.endswith(" member, log")


def test_the_keys_that_only_members_use():
    assert set(declared_as(Config, OnProxy.IGNORED)) == {
        *("member", "data_dir", "hold_feature_level", "tree", "log", "backup", "migrate"),
        *(f"limits.{name}" for name in ("children_bytes", "keyspace_bytes", "acl_entries", "expiry_hold_ms")),
        *(
            f"cluster.{name}"
            for name in ("listen", "dynamic_file", "snapshot_bytes_per_second", "log_tail_bytes", "auto_replace")
        ),
    }


def test_a_proxy_needs_an_upstream_and_an_admin_login_other_than_the_token():
    token = UPSTREAM | {"admin.require": ["token"]}
    for options, key in ({}, "proxy.upstream"), (token, "admin.require"), ({"tick_ms": 0}, "tick_ms"):
        with written({"proxy.toml": "client.workers = 0"}), pytest.raises(ConfigError, match=r"proxy\.toml") as caught:
            load_proxy("proxy.toml", options)
        assert match(caught.value.problems, key)
    for more in {"admin.listen": ""}, {"admin.require": ["token", "sasl"], "auth.sasl_users.a": "b"}:
        assert load_proxy(None, token | more).config == parse({}, DEFAULTS | token | more)


def test_the_keys_of_the_manual_are_inherited_unless_the_proxy_sets_them():
    table = (ROOT / "docs/reference/proxies.md").read_text().partition("| | keys |")[2].partition("\n\n")[0]
    assert set(re.findall("`(.*?)`", table)) == set(VALUES) == set(INHERITED)
    settings = sent(CLUSTER | {"limits.outstanding": 7, "auth.sasl_users.a": "b"})
    for own in {}, *({key: value} for key, (_, value) in VALUES.items()):
        assert following(settings, own) == parse({}, DEFAULTS | CLUSTER | own), own
    assert all(key in settings for key in VALUES)
    assert following({"words.allow": [], "of.a.later.release": 1}, {}) == parse({}, DEFAULTS | {"words.allow": []})


def test_a_proxy_cannot_raise_the_size_of_a_command():
    own = {key: CLUSTER[key] + 1 for key in ("limits.frame_bytes", "limits.identity_bytes_per_connection")}
    assert following(sent(CLUSTER), own) == parse({}, DEFAULTS | CLUSTER)


def test_settings_that_the_proxy_cannot_follow_are_named():
    for settings, key in (
        ({"cluster.election_ms": "a"}, "cluster.election_ms"),
        ({"auth.require": ["sasl"]}, "auth.require"),
        ({"limits.frame_bytes": "large"}, "limits.frame_bytes"),
    ):
        with pytest.raises(ConfigError) as caught:
            following(settings, {})
        assert match(caught.value.problems, key)


def test_only_a_laxer_value_of_a_proxy_counts():
    for key, strict, lax in [
        ("auth.ensemble_names", ["production"], []),
        ("audit.enabled", True, False),
        ("words.allow", ["ruok"], ["*"]),
    ]:
        assert laxer({key: strict}, {key: lax}) == [key]
        assert laxer({key: lax}, {key: strict}) == laxer({key: strict}, {}) == laxer({key: lax}, {}) == []


LOGINS = {"auth.sasl_users.a": "b", "client.tls": SECURED | {"listen": [":2281"]}}


@pytest.mark.parametrize(
    ("key", "cluster", "own", "in_force"),
    [
        ("auth.skip_acl", False, True, False),
        ("auth.skip_acl", True, False, False),
        ("auth.skip_acl", True, True, True),
        ("auth.require", ["sasl"], [], ["sasl"]),
        ("auth.require", ["sasl"], ["digest"], ["sasl"]),
        ("auth.require", ["sasl"], ["sasl", "ip"], ["sasl"]),
        ("auth.require", ["sasl", "x509"], ["x509"], ["x509"]),
        ("auth.require", ["digest"], ["ip"], ["digest"]),
        ("auth.require", ["digest"], ["sasl"], ["sasl"]),
        ("auth.require", [], ["sasl"], ["sasl"]),
        ("auth.superusers", ["sasl:a", "sasl:b"], ["sasl:b", "sasl:c"], ["sasl:b"]),
        ("auth.super_digest", SUPER_DIGEST, OTHER_DIGEST, SUPER_DIGEST),
        ("auth.super_digest", None, OTHER_DIGEST, None),
        ("words.allow", ["ruok", "dump"], ["mntr", "dump", "wchc"], ["mntr", "dump"]),
        ("words.allow", ["*"], ["*"], ["*"]),
    ],
)
def test_a_proxys_own_access_keys_only_restrict(key, cluster, own, in_force):
    def with_key(value):
        return LOGINS | ({} if value is None else {key: value})

    config = following(sent(with_key(cluster)), with_key(own))
    assert config == parse({}, DEFAULTS | with_key(in_force))
    assert overruled(parse({}, DEFAULTS | with_key(own)), [key], config) == [key] * (own != in_force)


def test_all_words_at_a_proxy_are_not_those_that_show_paths():
    allowed = following(sent({}), {"words.allow": ["*"]}).words.allow
    assert "crst" in allowed
    assert {"*", "dump", "wchc", "wchp"}.isdisjoint(allowed)


def test_required_logins_that_exclude_each_other_are_refused():
    with pytest.raises(ConfigError, match=r"auth\.require.*sasl"):
        following(sent(LOGINS | {"auth.require": ["sasl"]}), LOGINS | {"auth.require": ["x509"]})


def test_a_proxy_learns_whom_the_members_ports_admit():
    closed = {"client.listen": [], "client.tls": SECURED | {"listen": [":2281"]}}
    assert ports_in(sent({})) == OPEN
    assert ports_in(sent(closed)) == PortAccess(Reach.NOBODY, True)
    for malformed in {"client_ports": [9, True]}, {}:
        with pytest.raises(ConfigError):
            ports_in(malformed)


def test_a_proxy_is_laxer_if_more_clients_reach_it_without_tls():
    reaches = [(0, []), (1, ["127.0.0.1:7"]), (1, ["unix:a"]), (2, ["[::1]:7", "a.b:8"])]
    tls = {"client.tls": SECURED | {"listen": [":2281"]}}
    for (theirs, cluster), (ours, own) in product(reaches, repeat=2):
        assert laxer(tls | {"client.listen": cluster}, tls | {"client.listen": own}) == PLAIN * (ours > theirs)
    assert laxer({"client.listen": ["127.0.0.1:7"]}, {}) == []


def test_each_port_counts_with_its_own_protection(ssl_endpoint):
    api = {"client.listen": ["unix:a"], "api.listen": ":2380"}
    cluster = api | {"api.tls": SECURED}
    optional = {"client.tls": SECURED | {"listen": [":2281"], "client_auth": "want"}}
    for own, lacking in [
        (cluster, []),
        (api, PLAIN),
        (cluster | {"api.tls.port_unification": True}, PLAIN),
        (cluster | optional, []),
        ({"client.listen": [ssl_endpoint]}, []),
    ]:
        assert laxer(cluster, own) == lacking, own
    assert laxer(cluster | {"api.tls.client_auth": "want", "api.listen": "unix:b"}, {}) == PLAIN
    assert laxer(cluster | optional | {"client.tls.listen": ["unix:b"]}, {}) == PLAIN
    login = {"admin.require": ["sasl"], "auth.sasl_users.a": "b"}
    assert [laxer(login, own) for own in ({}, login, {"admin.listen": ""})] == [["admin.require"], [], []]
    assert laxer({"admin.listen": ""}, {}) == laxer_than(parse({}), {"words.allow": ["*"]}) == []
