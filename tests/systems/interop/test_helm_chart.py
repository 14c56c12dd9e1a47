"""Helm lints and renders the chart, and znoded takes what it renders. `make kubernetes` runs it."""

from __future__ import annotations

import json

import pytest
import yaml

from tests.support.server_process import ROOT
from tests.systems.interop.helm_chart import CHART, EVERYTHING, HELM_DIRECTORY, helm, lay_out_pods, render
from znoded import __version__
from znoded.command import main
from znoded.config import load_toml

pytestmark = pytest.mark.tier("interop")


DOMAIN = "zk-znoded-peers.infra.svc.cluster.local"


@pytest.fixture(autouse=True)
def _programs(parts):
    parts.program("helm", "conda-forge's kubernetes-helm (make interop does)", [str(HELM_DIRECTORY)])
    parts.program("openssl", "openssl")


def config_file(pod):
    return pod.command[-1].removeprefix("--config=")


@pytest.mark.parametrize("values", [{}, EVERYTHING])
def test_the_chart_passes_lint_and_each_pod_has_a_usable_file(values, tmp_path):
    linted = helm("lint", "--strict", values=values)
    assert linted.returncode == 0, linted.stdout
    pods = lay_out_pods(render(values), tmp_path)
    assert [pod.command[:2] for pod in pods] == [["znoded", "serve"]] * 3 + [["znoded", "proxy"]] * bool(values)
    for pod in pods:
        assert main(["check-config", config_file(pod)]) == 0
    for ordinal, pod in enumerate(pods[:3]):
        config = load_toml(config_file(pod))
        own = config.cluster.members[config.member]
        assert pod.host == f"zk-znoded-{ordinal}.{DOMAIN}"
        assert (own.peer, own.client) == (f"{pod.host}:2888", f"{pod.host}:{2281 if values else 2181}")
        assert bool(config.client.listen) != bool(values)
    assert not list(tmp_path.glob("*proxy*/**/cluster.secret"))


def test_a_kept_plain_port_also_takes_the_tls_clients_that_are_sent_there(tmp_path):
    objects = render(EVERYTHING | {"tls": EVERYTHING["tls"] | {"keepPlainPort": True}})
    file = config_file(lay_out_pods(objects, tmp_path)[0])
    assert main(["check-config", file]) == 0
    assert load_toml(file).client.tls.port_unification


def test_the_users_keys_win_and_keep_their_types(tmp_path):
    users = {"a.b": 'quote " and\nline <&>'}
    keys = {"history": {"bytes": 2**31}, "auth": {"sasl_users": users}, "cluster": {"tls": {"verify_hosts": False}}}
    objects = render(EVERYTHING | {"members": {"replicas": 5, "config": keys}})
    config = load_toml(config_file(lay_out_pods(objects, tmp_path)[4]))
    assert (config.member, len(config.cluster.members), config.history.bytes) == (5, 5, 2**31)
    assert (dict(config.auth.sasl_users), config.cluster.tls.verify_hosts) == (users, False)
    assert not [key for key, each in objects.items() if key[0] != "Secret" and "a.b" in json.dumps(each)]


def test_members_are_spread_and_each_selector_takes_one_role():
    objects = render(EVERYTHING | {"pods": {"labels": {"team": "a"}}})
    labels = {}
    for kind, name in ("StatefulSet", "zk-znoded"), ("Deployment", "zk-znoded-proxy"):
        labels[name] = objects[kind, name]["spec"]["template"]["metadata"]["labels"]

    def selected(selector):
        return [name for name in labels if selector.items() <= labels[name].items()]

    for name in labels:
        budget = objects["PodDisruptionBudget", name]["spec"]
        assert (selected(budget["selector"]["matchLabels"]), budget["maxUnavailable"]) == ([name], 1)
        assert selected(objects["Service", name]["spec"]["selector"]) == [name]
    assert selected(objects["Service", "zk-znoded-peers"]["spec"]["selector"]) == ["zk-znoded"]
    assert selected(objects["PodMonitor", "zk-znoded"]["spec"]["selector"]["matchLabels"]) == list(labels)
    (spread,) = objects["StatefulSet", "zk-znoded"]["spec"]["template"]["spec"]["topologySpreadConstraints"]
    assert (spread["topologyKey"], spread["whenUnsatisfiable"]) == ("topology.kubernetes.io/zone", "DoNotSchedule")
    assert selected(spread["labelSelector"]["matchLabels"]) == ["zk-znoded"]


def test_the_alerts_and_the_dashboard_are_those_of_conf():
    objects = render(EVERYTHING)
    rules = objects["PrometheusRule", "zk-znoded"]
    assert rules["spec"] == yaml.safe_load((ROOT / "conf/prometheus-alerts.yml").read_text())
    assert rules["metadata"]["labels"]["release"] == "prometheus"
    dashboard = objects["ConfigMap", "zk-znoded-dashboard"]
    assert dashboard["data"]["znoded.json"] == (ROOT / "conf/grafana-dashboard.json").read_text()
    assert dashboard["metadata"]["labels"]["grafana_dashboard"] == "1"


@pytest.mark.parametrize(("policy", "ports"), [({}, [2181, 7000]), ({"clientsFrom": [], "metricsFrom": []}, [])])
def test_the_network_policy_opens_no_other_port_to_strangers(policy, ports):
    own, *others = render({"networkPolicy": policy})["NetworkPolicy", "zk-znoded"]["spec"]["ingress"]
    assert own["from"][0]["podSelector"]["matchLabels"]["app.kubernetes.io/instance"] == "zk"
    assert [port["port"] for rule in others for port in rule["ports"]] == ports


@pytest.mark.parametrize("release", ["znoded", "123", "a.b", "x" * 53])
def test_any_release_name_gives_valid_names(release):
    for kind, name in render(EVERYTHING, release):
        assert name[0].isalpha()
        assert "." not in name
        assert len(name) <= {"StatefulSet": 52, "Service": 63}.get(kind, 253)


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"tls": {"enabled": True}}, "tls.issuerRef or tls.memberSecret"),
        ({"tls": {"enabled": True, "memberSecret": "m"}, "proxies": {"replicas": 1}}, "tls.proxySecret"),
        ({"tls": {"enable": True}}, "enable"),
        ({"members": {"replicas": 0}}, "replicas"),
    ],
)
def test_bad_values_are_named(values, message):
    done = helm("template", "zk", values=values)
    assert done.returncode == 1
    assert message in done.stderr


def test_own_secrets_replace_the_generated_ones():
    objects = render({"existingSecret": "mine", "tls": {"enabled": True, "memberSecret": "my-tls"}})
    volumes = objects["StatefulSet", "zk-znoded"]["spec"]["template"]["spec"]["volumes"]
    assert [each["secret"]["secretName"] for each in volumes if "secret" in each][1:] == ["mine", "my-tls"]
    assert [name for kind, name in objects if kind in ("Secret", "Certificate")] == [volumes[0]["secret"]["secretName"]]


def test_the_certificates_name_the_hosts_that_are_checked(tmp_path):
    objects = render(EVERYTHING)
    config = load_toml(config_file(lay_out_pods(objects, tmp_path)[0]))
    assert f"*.{DOMAIN}" in objects["Certificate", "zk-znoded"]["spec"]["dnsNames"]
    assert config.proxy.hosts[0] in objects["Certificate", "zk-znoded-proxy"]["spec"]["dnsNames"]


@pytest.mark.parametrize(
    ("resources", "limits"),
    [
        ({}, {"memory": "1Gi"}),
        ({"requests": {"memory": "4Gi"}, "limits": {"cpu": 2}}, {"memory": "4Gi", "cpu": 2}),
        ({"limits": {"memory": "2Gi"}}, {"memory": "2Gi"}),
        ({"requests": None}, None),
    ],
)
def test_the_memory_request_is_the_default_limit(resources, limits):
    pod = render({"members": {"resources": resources}})["StatefulSet", "zk-znoded"]["spec"]["template"]["spec"]
    assert pod["containers"][0]["resources"].get("limits") == limits


def test_without_the_stop_hook_no_role_is_needed():
    objects = render({"members": {"stopWaitSeconds": 0}})
    pod = objects["StatefulSet", "zk-znoded"]["spec"]["template"]["spec"]
    assert (pod["terminationGracePeriodSeconds"], pod["containers"][0].get("lifecycle")) == (60, None)
    assert not [kind for kind, _ in objects if kind.startswith("Role")]


def test_an_admin_login_has_to_admit_the_stop_hook():
    def members(require, **values):
        return {"members": {"config": {"admin": {"require": require}}, **values}}

    assert "add token to members.config.admin.require" in helm("template", values=members(["sasl"])).stderr
    for values in members(["sasl", "token"]), members([]), members(["sasl"], stopWaitSeconds=0):
        assert render(values)


def test_the_chart_has_the_version_of_the_package():
    assert yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"] == __version__
